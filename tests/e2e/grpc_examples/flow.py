"""A writer and a group on a topic of their own, and what became of their records."""

import os
import re
import signal
from collections.abc import Sequence
from typing import NamedTuple

from harness import Cluster, Failure, Program

# Each Write has all keys. They cover all partitions, so a fault can leave it half done.
PARTITIONS, KEYS = 4, 16
# Input that waits for a writer. With more, a slow host would build up a backlog.
WAITING_LINES_MAX = 2
BURST_LINES = 3
# Members share an output file, so Python must write whole lines.
ENVIRONMENT = {"PYTHONUNBUFFERED": ""}


class Record(NamedTuple):
    key: int
    line: int


class Outcome(NamedTuple):
    records: int
    lost: int
    written_twice: int
    processed_twice: int
    out_of_order: int


class Flow:
    """Three copies of an example. The writer's input stays open, and the members have none."""

    def __init__(self, cluster: Cluster, name: str, example: Sequence[object], servers: str) -> None:
        cluster.create_topic(name, PARTITIONS)
        self.name = name
        self._cluster = cluster
        self._command = [*example, servers, name, name]
        written = cluster.folder / f"{name}.written"
        self._writer = cluster.clients.start(f"{name}-writer", self._command, environment=ENVIRONMENT, output=written)
        self._members: list[Program] = []
        self._lines = self._marked_line = 0
        self._is_feeding = True

    def join(self) -> None:
        name = f"{self.name}-member-{len(self._members) + 1}"
        # The members append to one file, which therefore shows the order across a hand-over.
        output = self._cluster.folder / f"{self.name}.processed"
        self._members.append(self._cluster.clients.start(name, self._command, environment=ENVIRONMENT, output=output))
        self._members[-1].end_input()

    def is_shared(self) -> bool:
        group = self._cluster.json("group describe", self.name)
        owners = {partition.get("member_id") for partition in group["partitions"]}
        return group["state"] == "stable" and all(owners) and len(owners) == len(self._members)

    def feed(self) -> None:
        if self._is_feeding and self._waiting_lines() < WAITING_LINES_MAX:
            self._send()

    def burst(self) -> None:
        """Makes it likely that a fault meets a Write."""
        for _ in range(BURST_LINES):
            self._send()

    def block(self, seconds: int) -> None:
        self.mark()
        self._send("." * seconds)

    def has_blocked(self) -> bool:
        return Record(KEYS - 1, self._marked_line) in self._processed()

    def mark(self) -> None:
        self._marked_line = self._lines

    def has_passed_mark(self) -> bool:
        """One key is enough, because a blocked member holds back the others."""
        return any(line >= self._marked_line for _, line in self._processed())

    def stop_feeding(self) -> None:
        self._is_feeding = False

    def is_committed(self) -> bool:
        if self._waiting_lines():
            return False
        offsets = self._cluster.committed_offsets(self.name).values()
        return sum(bool(end) and committed == end for committed, end in offsets) == PARTITIONS

    def interrupt(self) -> None:
        for member in self._members:
            os.kill(member.pid, signal.SIGINT)

    def check_has_left(self) -> None:
        for member in self._members:
            member.finish()
        if self._cluster.json("group describe", self.name)["members"]:
            raise Failure(f"the group {self.name} still has a member, although its programs have ended")

    def outcome(self) -> Outcome:
        sent = {Record(key, line) for key in range(KEYS) for line in range(self._lines)}
        stored = records_in(" ".join(value for _, value in self._cluster.records(self.name)))
        processed = self._processed()
        return Outcome(
            records=len(sent),
            lost=len(sent - (set(stored) & set(processed))),
            written_twice=len(stored) - len(set(stored)),
            processed_twice=len(processed) - len(set(processed)),
            out_of_order=sum(map(out_of_order, [stored, *self._outputs()])),
        )

    def accepts(self, outcome: Outcome) -> bool:
        return not (outcome.lost or outcome.written_twice or outcome.processed_twice or outcome.out_of_order)

    def _send(self, end_of_last_value: str = "") -> None:
        self._writer.write_line(" ".join(f"k{key}=<{key}:{self._lines}>" for key in range(KEYS)) + end_of_last_value)
        self._lines += 1

    def _waiting_lines(self) -> int:
        return self._lines - self._writer.output.read_text().count("wrote")

    def _outputs(self) -> list[list[Record]]:
        return [records_in(output.read_text()) for output in {member.output for member in self._members}]

    def _processed(self) -> list[Record]:
        return [record for output in self._outputs() for record in output]


def records_in(text: str) -> list[Record]:
    return [Record(int(key), int(line)) for key, line in re.findall(r"<(\d+):(\d+)>", text)]


def out_of_order(records: Sequence[Record]) -> int:
    """Counts the records that first appear after a later one with their key."""
    latest, count = [0] * KEYS, 0
    for key, line in dict.fromkeys(records):
        count += line < latest[key]
        latest[key] = max(latest[key], line)
    return count
