"""The package for Python: its installation, its README, and what the drivers do not reach."""

import re
import shutil
import subprocess
import sys
import textwrap

import pytest
from harness import PATIENCE_SECONDS, ROOT, DevCluster, inherited_environment, install

from clients.driver import PYTHON_PACKAGE, python
from grpc_examples.stubs import python_with_stubs

README = (PYTHON_PACKAGE / "README.md").read_text()
PRELUDE = "import asyncio, os, sys, time\nimport highwater_client as highwater\nfrom highwater_client import v1\n"


def run(node, command, program):
    environment = inherited_environment() | {"HIGHWATER_SERVER": node.address("grpc")}
    done = subprocess.run(
        [*command, "-c", PRELUDE + textwrap.dedent(program)],
        env=environment, cwd=node.folder, capture_output=True, text=True, timeout=PATIENCE_SECONDS,
    )
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout.splitlines()


def test_one_command_installs_it_from_git_and_the_readmes_examples_run(tmp_path):
    shutil.copytree(PYTHON_PACKAGE, tmp_path / "clone/clients/python")
    for arguments in ["init", "add .", "-c user.name=test -c user.email=test@example.com commit --message=test"]:
        install(["git", *arguments.split()], tmp_path / "clone")
    [url] = re.findall(r'pip install "(git.*)"', README)
    install([sys.executable, "-m", "venv", "venv"], tmp_path)
    install(["venv/bin/pip", "install", url.replace("/path/to/highwater", str(tmp_path / "clone"))], tmp_path)
    service, *others = re.findall(r"```python\n(.*?)```", README, re.DOTALL)
    with DevCluster(tmp_path) as node:
        node.run("topic create bills")
        stops_itself = service + "        os.kill(os.getpid(), 15)\n"
        program = stops_itself + "log = highwater.connect()\n" + "".join(others)
        assert run(node, [tmp_path / "venv/bin/python"], program) == ["b'ada' b'paid'", "b'ada' b'deposited 30'", "b'to ada'"]
        assert sorted(node.records("bills")) == sorted(node.records("orders"))


def test_a_cursor_continues_and_a_record_keeps_its_parts(node):
    run(node, python(), """
        from datetime import datetime
        with highwater.connect() as log:
            log.create_topic("parts", partitions=2)
            log.create_topic("parts")
            log.write("parts", None, key=b"", headers=[("a", "ä"), ("a", None)], partition=1, timestamp_ms=(now := int(time.time()) * 1000))
            *_, page = log.read_pages("parts")
            assert page.records == [highwater.Record("parts", 1, 0, b"", None, [("a", "ä".encode()), ("a", None)], now)]
            assert log.write("parts", b"", partition=1, timestamp_ms=now + 1000) == (1, 1)
            for start in {"cursor": page.cursor}, {"start": datetime.fromtimestamp(now / 1000 + 0.5)}, {"start": 1, "partitions": [1]}:
                assert [(record.key, record.value) for record in log.read("parts", **start)] == [(None, b"")], start
    """)


def test_records_with_different_fields_in_one_page_keep_their_own(node):
    run(node, python(), """
        from itertools import islice, product
        with highwater.connect() as log:
            log.create_topic("mixed", partitions=2)
            kinds, now = list(product([0, 1], [None, b"", b"key"], [None, b"", b"v" * 20_000], [[], [("a", b"b")]])), int(time.time()) * 1000
            expected = [
                highwater.Record("mixed", *log.write("mixed", value, key=key, headers=headers, partition=index, timestamp_ms=now), key, value, headers, now)
                for index, key, value, headers in kinds
            ]
            for found in log.read("mixed"), islice(log.consume("mixed", group="mixed"), len(kinds)):
                assert sorted(found, key=lambda record: (record.partition, record.offset)) == expected
    """)


def test_threads_that_send_keep_their_order_and_a_wrong_argument_fails_only_its_own_call(node):
    run(node, python(), """
        from concurrent.futures import ThreadPoolExecutor
        with highwater.connect() as log:
            log.create_topic("threads")
            def send_all(key):
                for number in range(5000):
                    (log.send if number % 1000 else log.write)("threads", str(number), key=key)
                for wrong in {"value": [1]}, {"value": "a", "partition": -1}:
                    try:
                        log.send("threads", **wrong)
                    except (TypeError, ValueError):
                        continue
                    raise AssertionError(wrong)
            list(ThreadPoolExecutor().map(send_all, "abc"))
            log.flush()
            records = list(log.read("threads"))
            assert len(records) == 15_000
            for key in b"a", b"b", b"c":
                assert [int(record.value) for record in records if record.key == key] == list(range(5000))
    """)


def test_a_history_since_the_latest_record_skips_none(node):
    run(node, python(), """
        with highwater.connect() as log:
            log.create_topic("since", config={"keyed": True})
            log.append("since", "ada", "a", "b", if_unchanged=log.latest("since", "ada"))
            log.append("since", "ada", "c", "d", if_unchanged=(latest := log.latest("since", "ada")))
            assert latest.value == b"b"
            assert b"".join(record.value for record in log.history("since", "ada", since=latest).records) == b"abcd"
    """)


def test_a_trace_goes_from_the_writer_to_the_reader(node):
    run(node, python(), """
        from opentelemetry import trace
        from opentelemetry.sdk.trace import TracerProvider
        with highwater.connect() as log:
            log.create_topic("traced")
            with TracerProvider().get_tracer("test").start_as_current_span("order") as span:
                log.write("traced", "in a span")
            log.write("traced", "outside")
            inside, outside = log.read("traced")
            assert trace.get_current_span(inside.trace_context()).get_span_context().span_id == span.get_span_context().span_id
            assert outside.headers == []
    """)


def test_a_program_keeps_its_own_stubs_and_opens_a_stream(node, tmp_path):
    _, stubs, interpreter = python_with_stubs(tmp_path)
    run(node, ["env", f"{stubs}:{ROOT / 'clients/python/src'}", interpreter], """
        from highwater.v1.admin_service_pb2 import CreateTopicRequest
        async def main():
            async with highwater.aio.connect() as log:
                await log.call(CreateTopicRequest(name="streamed"))
                await log.write("streamed", "pushed")
                stream = log.stream(v1.SubscribeRequest)
                start = v1.SubscribeStart(topic="streamed", credit_bytes=1000, format=v1.RECORD_FORMAT_RECORDS)
                await stream.write(v1.SubscribeRequest(start=start))
                while not (records := (await stream.read()).push.data.records):
                    pass
                assert records[0].value == b"pushed"
        asyncio.run(main())
    """)


def test_a_transaction_commits_the_records_up_to_the_current_one(node):
    run(node, python(), """
        with highwater.connect() as log:
            log.create_topic("single")
            log.create_topic("single.copy")
            for value in "abcde":
                log.send("single", value)
            log.flush()
            for last in b"b", b"e":
                for record in (consumer := log.consume("single", group="single")):
                    with log.transaction("single", consumer=consumer) as transaction:
                        transaction.send("single.copy", record.value)
                    if record.value == last:
                        break
            assert b"".join(record.value for record in log.read("single.copy")) == b"abcde"
    """)


def test_records_that_will_come_again_cannot_be_used_in_a_second_transaction(node):
    run(node, python(), """
        from contextlib import suppress
        with highwater.connect() as log:
            log.create_topic("again")
            log.write("again", "once")
            for page in (consumer := log.consume("again", group="again")).pages():
                with suppress(ZeroDivisionError), log.transaction("again", consumer=consumer):
                    1 / 0
                with suppress(highwater.InvalidRequest), log.transaction("again", consumer=consumer):
                    sys.exit("it has begun")
                break
    """)


def test_a_transaction_that_has_timed_out_or_lost_a_write_has_no_effect_and_the_next_one_works(node):
    run(node, python(), """
        from contextlib import suppress
        with highwater.connect() as log:
            log.create_topic("late")
            def time_out(transaction):
                request = v1.DescribeTransactionRequest(transactional_id="late")
                while log.call(request).transaction.state != v1.TRANSACTION_STATE_ABORTED:
                    time.sleep(0.1)
            def lose_a_write(transaction):
                with suppress(highwater.NotFound):
                    transaction.write("missing", "lost")
            for fault, expected in (time_out, highwater.TransactionAborted), (lose_a_write, highwater.NotFound):
                with suppress(expected):
                    with log.transaction("late", timeout=3) as transaction:
                        transaction.write("late", "aborted")
                        fault(transaction)
                    sys.exit("it was committed")
            with log.transaction("late", timeout=3):
                pass
            with log.transaction("late", timeout=3) as transaction:
                transaction.send("late", "committed")
            assert [record.value for record in log.read("late")] == [b"committed"]
    """)


@pytest.mark.parametrize("ending", ["", "log.close()"])
def test_a_program_that_ends_stores_what_it_has_sent_although_a_thread_still_reads(node, name, ending):
    run(node, python(), f"""
        import threading
        from contextlib import suppress
        log = highwater.connect()
        log.create_topic("{name}")
        def follow():
            with suppress(highwater.Closed):
                list(log.read("{name}", follow=True))
        threading.Thread(target=follow, daemon={not ending}).start()
        log.send("{name}", "last words")
        {ending}
    """)
    assert node.records(name) == [("", "last words")]


@pytest.mark.parametrize("handler", ["raise KeyboardInterrupt", "log.close()"])
def test_a_signal_at_any_point_of_a_put_lets_the_client_close(node, name, handler):
    node.run("queue create", name)
    [points] = run(node, python(), f"""
        import faulthandler, itertools
        faulthandler.dump_traceback_later({PATIENCE_SECONDS} - 10, exit=True)
        # An interrupted finalizer of gRPC would print its error.
        sys.unraisablehook = lambda _: None
        for point in itertools.count():
            log, calls = highwater.connect(), itertools.count()
            log.put("{name}", "gets a token")
            def at_call(frame, event, _):
                # Python runs the handler of a signal when a function begins.
                if event == "call" and next(calls) == point:
                    {handler}
            try:
                sys.setprofile(at_call)
                log.put("{name}", "is interrupted")
            except (KeyboardInterrupt, highwater.Closed):
                pass
            sys.setprofile(None)
            log.close()
            if next(calls) <= point:
                break
        print(point)
    """)
    assert int(points) > 10


def test_closing_from_another_thread_ends_each_loop_at_once(node):
    node.run("topic create closed --config=keyed=true")
    assert run(node, python(), """
        import contextlib, threading
        sys.setswitchinterval(1e-5)
        def loop(number):
            log = highwater.connect()
            threading.Timer(0.5 + number / 50, log.close).start()
            with contextlib.suppress(highwater.Closed):
                list(log.watch("closed", ["ada"]) if number == 0 else log.consume("closed", group=f"closed-{number}"))
        threads = [threading.Thread(target=loop, args=[number], daemon=True) for number in range(40)]
        [thread.start() for thread in threads]
        # An idle watcher's call lasts 15 seconds.
        deadline = time.monotonic() + 12
        [thread.join(deadline - time.monotonic()) for thread in threads]
        print([number for number, thread in enumerate(threads) if thread.is_alive()], flush=True)
        os._exit(0)
    """) == ["[]"]


def test_a_forked_child_connects_or_is_told_at_once_why_it_cannot(node):
    refused, connected = run(node, python(), """
        import signal
        # gRPC logs a line of its own at such a fork.
        os.dup2(os.open(os.devnull, os.O_WRONLY), 2)
        def connect_in_child():
            if os.fork() == 0:
                signal.alarm(20)
                try:
                    print(type(highwater.connect()).__name__, flush=True)
                except RuntimeError as error:
                    print(error, flush=True)
                os._exit(0)
            os.wait()
        with highwater.connect():
            connect_in_child()
        connect_in_child()
    """)
    assert "close it before the fork" in refused and connected == "Client"


def test_a_field_of_the_wrong_type_fails_only_its_own_record(node):
    node.run("topic create typed --partitions=1")
    assert run(node, python(), """
        async def main():
            async with highwater.aio.connect() as log:
                for values in [["wrong"], ["first", "wrong", "last"]]:
                    calls = [log.write("typed", value, timestamp_ms="now" if value == "wrong" else None) for value in values]
                    print(*[getattr(it, "offset", type(it).__name__) for it in await asyncio.gather(*calls, return_exceptions=True)])
        asyncio.run(main())
    """) == ["TypeError", "0 TypeError 1"]
    assert node.run("consume typed --from=earliest --until-end").split() == ["first", "last"]
