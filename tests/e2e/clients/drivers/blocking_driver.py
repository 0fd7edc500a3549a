"""The driver for Python's blocking client."""

import itertools
import sys
import threading
import time
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import highwater_client as highwater
from highwater_client import Client
from lines import COMPRESS, RACK, Handler, check, fail, say, value_of, words_of

LINES = map(str.split, sys.stdin)


def write(log: Client, topic: str) -> None:
    def write_one(key: str, value: str) -> None:
        try:
            # A thread cannot give a call up, but it can leave a record to the client.
            if value.startswith("!"):
                log.send(topic, value[1:], key=key)
                say("cancelled", key, value[1:])
            else:
                say("acked", key, value, *log.write(topic, value_of(value), key=key))
        except highwater.HighwaterError as error:
            say("failed", key, value, type(error).__name__)

    threads: defaultdict[str, ThreadPoolExecutor] = defaultdict(lambda: ThreadPoolExecutor(1))
    for written in [threads[key].submit(write_one, key, value) for key, value in LINES]:
        written.result()


def send(log: Client, topic: str) -> None:
    for key, value in LINES:
        log.send(topic, value_of(value), key=key)
    log.flush()
    say("flushed")


def read(log: Client, topic: str, offset: str) -> None:
    for record in log.read(topic, start=int(offset)):
        say("record", words_of(record))


def consume(log: Client, topic: str, group: str, lease_ms: str, work_ms: str, failing: str = "") -> None:
    for record in log.consume(topic, group=group, lease=int(lease_ms) / 1000, stop_on_signals=True):
        if record.value == failing.encode():
            raise Handler(failing)
        time.sleep(int(work_ms) / 1000)
        say("processed", words_of(record))


def copy(log: Client, source: str, target: str, group: str) -> None:
    consumer, numbers = log.consume(source, group=group, instance_id=group, stop_on_signals=True), itertools.count(1)
    for page in consumer.pages():
        try:
            with log.transaction(group, consumer=consumer) as transaction:
                for record in page:
                    transaction.send(target, record.value, key=record.key)
                if next(numbers) == 2:
                    transaction.flush()
                    raise Handler()
            say("copied", len(page))
        except (Handler, highwater.TransactionAborted):
            say("aborted")


def count(log: Client, topic: str) -> None:
    for key, value in LINES:
        if value == "erase":
            log.erase(topic, key)
        history = None
        while True:
            history = log.history(topic, key, since=history)
            with suppress(highwater.KeyChanged):
                log.append(topic, key, str(len(history.records)), if_unchanged=history)
                break
        say("counted", key, len(history.records))


def watch(log: Client, topic: str, keys: str) -> None:
    threading.Thread(target=write, args=(log, topic), daemon=True).start()
    for record in log.watch(topic, map(str, range(int(keys)))):
        say("changed", words_of(record))


def put(log: Client, queue: str) -> None:
    for _, value in LINES:
        log.put(queue, value)
        say("put", value)


def burst(log: Client, queue: str) -> None:
    def put_one(value: str) -> None:
        try:
            log.put(queue, value_of(value))
            say("put", value)
        except highwater.HighwaterError as error:
            say("failed", value, type(error).__name__)

    list(ThreadPoolExecutor(100).map(put_one, [value for _, value in LINES]))


def work(log: Client, queue: str, lease_ms: str, work_ms: str) -> None:
    def handle(message: highwater.Message) -> None:
        check(message)
        time.sleep(int(work_ms) / 1000)
        say("worked", message.body.decode())

    log.worker(queue, attempts=2, lease=int(lease_ms) / 1000, stop_on_signals=True).run(handle)


try:
    with highwater.connect(rack=RACK, compress=COMPRESS) as client:
        globals()[sys.argv[1]](client, *sys.argv[2:])
except (highwater.HighwaterError, Handler) as failure:
    fail(failure)
