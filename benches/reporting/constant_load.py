"""A producer at a constant rate, or at full speed, and a group that reads along. Both keep running while a table takes its measurements."""

import json

from .limited_disks import LIMITS, VALUE_BYTES, VALUES
from .measurement import kafka_target
from .servers import Cluster, Servers
from .tools import load_generator

# The load of `--short`, in records per second. Even a debug build keeps up with it.
SHORT_RATE = 500


class ConstantLoad:
    """Runs `kafka-load -windows` until it or the servers are stopped."""

    def __init__(self, servers: Servers, cluster: Cluster, topic: str, rate: int) -> None:
        command = [load_generator("kafka-load"), *kafka_target(topic, cluster), *VALUES, "-windows", "-rate", rate]
        self._servers = servers
        self._program = servers.start_client(f"load-{cluster.pids[0]}", command)
        # The first answer comes once the group has joined.
        self.end_window()

    def end_window(self) -> dict[str, float]:
        """Returns the figures since the previous call. Latencies last from a record's due time until its acknowledgement."""
        return self._ask("")

    def count(self) -> int:
        """Stops the producer, and returns its number of records. Fails unless the topic has each of them exactly once."""
        return int(self._ask("count")["records"])

    def _ask(self, line: str) -> dict[str, float]:
        output = self._program.output
        known = output.read_text().count("\n")
        self._program.write_line(line)
        self._servers.wait("the load prints its figures", lambda: output.read_text().count("\n") > known, poll_seconds=0.01)
        figures: dict[str, float] = json.loads(output.read_text().splitlines()[-1])
        return figures

    def stop(self) -> None:
        self._program.finish()


def rate_at(share_of_disk: float) -> int:
    """Returns the records per second whose values alone take this share of a disk's rate."""
    return round(share_of_disk * LIMITS.bytes_per_second / VALUE_BYTES)
