"""The pom.xml and the Java of docs/build/stubs.md, as they are printed there, with a backlog of large records."""

import os
import re
import shutil
import signal
import time
from pathlib import Path

import pytest
from harness import ROOT, Cluster, install, installed, wait_for

from frameworks.installation import JAVA, JAVAC

NUMBERS = [f"{number:04}" for number in range(1000)]
# A page has about 330 of them.
ORDERS = [number + "x" * 3000 for number in NUMBERS]
# The manual's five seconds, and time for a busy machine to end the JVM.
STOP_SECONDS_MAX = 9


def printed(language):
    """Returns the manual's blocks of code by their headings."""
    blocks = {}
    for section in (ROOT / "docs/build/stubs.md").read_text().split("\n## "):
        heading = section.partition("\n")[0]
        for block in re.findall(rf"```{language}\n(.*?)```", section, re.DOTALL):
            assert heading not in blocks, f"'{heading}' has two blocks of {language}"
            blocks[heading] = block
    return blocks


@pytest.fixture(scope="module")
def java(tmp_path_factory):
    """Builds the stubs, compiles Manual.java with the examples, and returns its command."""
    for tool in ["java", "javac", "mvn"]:
        if not shutil.which(tool):
            pytest.skip(f"{tool} is not installed")
    folder, protos = tmp_path_factory.mktemp("manual"), sorted(ROOT.glob("proto/highwater/v1/*.proto"))
    (folder / "pom.xml").write_text(printed("xml")["Generate the stubs"])
    stubs = installed("grpc_examples/java", [folder / "pom.xml", *protos], lambda _: [
        ["mkdir", "-p", "src/main/proto/highwater/v1"],
        ["mv", *(proto.name for proto in protos), "src/main/proto/highwater/v1"],
        ["mvn", "--quiet", "--batch-mode", "compile", "dependency:copy-dependencies"],
    ])
    blocks, glue = printed("java"), Path(__file__).with_name("Manual.java").read_text()
    imports = blocks.pop("Generate the stubs")
    (folder / "Nodes.java").write_text(imports + blocks.pop("Retries"))
    (folder / "Manual.java").write_text(imports + re.sub(r"// ## (.*)", lambda heading: blocks.pop(heading[1]), glue))
    assert list(blocks) == [], "Manual.java has no place for these examples"
    classes = f"{folder}:{stubs}/target/classes:{stubs}/target/dependency/*"
    install([*JAVAC, "-cp", classes, "Nodes.java", "Manual.java"], folder)
    return [*JAVA, "-cp", classes, "Manual"]


@pytest.fixture
def node(java, tmp_path):
    """Each test has its own, because the manual fixes the names."""
    with Cluster(tmp_path) as running:
        running.create_topic("orders", 1)
        yield running


@pytest.fixture
def start(java, node, tmp_path):
    def start_example(example, wanted, *aborted_call, addresses=node.addresses("grpc")):
        return node.clients.start(example, [*java, addresses, example, wanted, *aborted_call], output=tmp_path / "output")

    return start_example


def produce(node, orders=ORDERS):
    node.run("produce orders", input="\n".join(orders))


def in_record(program):
    """Waits until the program is in the middle of its last wanted record."""
    wait_for("the last wanted record has come", lambda: "waiting for SIGTERM" in program.log.read_text(), watching=program)
    return program


def stop(program):
    """Sends SIGTERM, and returns the lines that the program has printed."""
    began = time.monotonic()
    program.stop()
    assert time.monotonic() - began < STOP_SECONDS_MAX
    # The next program of this name would append to the log.
    program.log.rename(program.log.with_stem(f"{program.name}-{program.pid}"))
    return program.printed().splitlines()


def test_the_group_loop_hands_over_in_the_middle_of_a_page_without_a_gap_or_a_repetition(start, node):
    produce(node)
    # The first stop is in the first page, the second in a later one, and the third at the end of one.
    for first, end in [(0, 7), (7, 600), (600, 1000)]:
        assert stop(in_record(start("group", end - first))) == [*NUMBERS[first:end], "ended"]
        assert node.committed_offsets("billing") == {0: (end, 1000)}
    node.run("group delete billing")  # Fails unless each member has left.


@pytest.mark.full
@pytest.mark.parametrize("fault", ["killed", "paused"])
@pytest.mark.parametrize("call", ["Poll", "Commit"])
def test_the_group_loop_ends_on_sigterm_during_an_outage(start, node, fault, call):
    produce(node, ORDERS[:10])
    if call == "Poll":
        program = start("group", 11)
        wait_for("all orders are processed", lambda: NUMBERS[9] in program.printed(), watching=program)
    else:
        program = in_record(start("group", 5))
    if fault == "killed":
        node.kill()
    else:
        os.kill(node.pids()[0], signal.SIGSTOP)
    if call == "Poll":
        wait_for("Poll is retried", lambda: "retrying Poll" in program.log.read_text(), watching=program)
    assert stop(program)[-1] in ["UNAVAILABLE", "DEADLINE_EXCEEDED"]


@pytest.mark.full
def test_a_call_goes_to_the_next_node_if_one_is_paused(start, node, tmp_path):
    produce(node, ORDERS[:10])
    with Cluster(tmp_path / "paused") as paused:
        os.kill(paused.pids()[0], signal.SIGSTOP)
        program = start("group", 10, addresses=f"{paused.address('grpc')},{node.address('grpc')}")
        assert stop(in_record(program)) == [*NUMBERS[:10], "ended"]


@pytest.mark.full
def test_a_crash_keeps_the_committed_part_of_a_page(start, node):
    produce(node)
    in_record(start("parts", 8)).kill()
    assert node.committed_offsets("billing") == {0: (7, 1000)}


@pytest.mark.full
def test_the_transactional_loop_bills_each_order_once_through_aborts_and_restarts(start, node):
    produce(node)
    node.create_topic("bills", 1)
    for wanted, call in [(1, "Write"), (1, "Commit"), (len(ORDERS), "Write")]:
        assert stop(in_record(start("transaction", wanted, call))) == ["aborted", "ended"]
    assert node.run("consume bills --from earliest --until-end").splitlines() == ORDERS
    node.run("group delete billing")


@pytest.mark.full
def test_a_write_needs_the_expected_offset_and_a_cursor_reads_everything(start, node):
    produce(node, ORDERS[:41])
    assert start("write", 0).finish() == "ended\n"
    assert start("write", 0).finish() == "OFFSET_MISMATCH\n"
    produce(node, ORDERS[41:])
    assert stop(in_record(start("read", len(ORDERS) + 1))) == [*NUMBERS[:41], *["paid"] * 3, *NUMBERS[41:], "ended"]


@pytest.mark.full
def test_the_worker_settles_its_message_before_it_ends(start, node):
    node.run("queue create emails")
    node.run("queue put emails", input="\n".join(NUMBERS[:4]))
    for first in [0, 2]:
        assert stop(in_record(start("queue", 2))) == [*NUMBERS[first : first + 2], "ended"]
    described = node.json("queue describe emails")
    assert (described["waiting"], described["held"]) == (0, 0)
