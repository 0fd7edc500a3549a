"""A light producer of numbered records, and the check that the cluster has each acknowledged one exactly once."""

import subprocess
import threading
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from runner.checks import expect, expect_equal, in_background, output, until

RECORDS_PER_SECOND = 20
TOPIC = "counted"


class Producer:
    def __init__(self, profile: Path) -> None:
        self.command = ["highwater", "--profile", str(profile)]
        self.sent = 0
        self.acknowledged = 0
        self.longest_pause_seconds = 0.0
        self._first_in_topic = 0

    def create_topic(self, server: str) -> None:
        """Retries like a program that starts together with the cluster."""
        create = [*self.command, "--server", server, "topic", "create", TOPIC, "--partitions=4"]
        until("the topic is created", lambda: subprocess.run(create, capture_output=True).returncode == 0)
        self._first_in_topic = self.sent

    @contextmanager
    def running(self) -> Iterator[None]:
        """Writes before, during and after the block. Every record must be acknowledged."""
        errors = Path("producer.log")
        with errors.open("w") as log:
            process = subprocess.Popen(
                [*self.command, "produce", TOPIC, "--print-acks"],
                bufsize=0,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
            )
        stop = threading.Event()
        in_background(lambda: self._feed(process, stop))
        in_background(lambda: self._count(process))
        try:
            before = self.acknowledged
            until(
                "records flow", lambda: self.acknowledged >= before + RECORDS_PER_SECOND or process.poll() is not None
            )
            yield
            stop.set()
            until("the producer ends", lambda: process.poll() is not None, 150)
            expect(process.returncode == 0, f"the producer has failed: {errors.read_text()}")
            until("all records are acknowledged", lambda: self.acknowledged == self.sent, 10)
        finally:
            stop.set()
            process.kill()

    def verify(self) -> None:
        stored = Counter(output(*self.command, "consume", TOPIC, "--from", "earliest", "--until-end").split())
        acknowledged = Counter(str(number) for number in range(self._first_in_topic, self.acknowledged))
        expect_equal(list(acknowledged - stored)[:10], [], "lost records")
        expect_equal(list(stored - acknowledged)[:10], [], "duplicated records")

    def _feed(self, process: subprocess.Popen[bytes], stop: threading.Event) -> None:
        assert process.stdin
        with suppress(BrokenPipeError), process.stdin:
            while not stop.wait(1 / RECORDS_PER_SECOND):
                process.stdin.write(b"%d\n" % self.sent)
                self.sent += 1

    def _count(self, process: subprocess.Popen[bytes]) -> None:
        assert process.stdout
        last = None
        for _ in process.stdout:
            now = time.monotonic()
            self.longest_pause_seconds = max(self.longest_pause_seconds, now - (last or now))
            self.acknowledged += 1
            last = now
