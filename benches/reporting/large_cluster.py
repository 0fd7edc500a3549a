"""Nine nodes with 20,000 partitions go through a kill, a return and a rolling restart, under a light load that is counted."""

import time
from collections.abc import Callable, Iterator

from .constant_load import ConstantLoad
from .lengths import Lengths
from .measurement import heading, idle_state, rounded, row
from .servers import Servers

# The load goes to the first topic. The last one has the most partitions that a topic can have.
NODES, PARTITIONS = 9, [1000] * 10 + [10_000]
SHORT_NODES, SHORT_PARTITIONS = 4, [4, 8]
RATE, CALM_SECONDS = 50, 15
TIMEOUT = "--timeout=10m"


def large_cluster(servers: Servers, lengths: Lengths) -> Iterator[str]:
    began, steps = time.monotonic(), Steps(servers, lengths)
    yield heading("step", "seconds", "median acknowledgement, ms", "slowest, ms", "private memory of a node, MiB")
    yield row(f"{sum(steps.topics.values()):,} partitions are created", rounded(time.monotonic() - began), "", "", steps.memory())
    load = ConstantLoad(servers, steps.cluster, next(iter(steps.topics)), RATE)
    for name, step in steps.by_name().items():
        step()
        window = load.end_window()
        yield row(name, *(rounded(window[figure]) for figure in ["seconds", "p50_ms", "max_ms"]), steps.memory())
    yield f"\nEach of the load's {load.count():,} records is stored exactly once."


class Steps:
    def __init__(self, servers: Servers, lengths: Lengths) -> None:
        count, partitions = (SHORT_NODES, SHORT_PARTITIONS) if lengths.is_short else (NODES, PARTITIONS)
        self.cluster = servers.highwater_services(count)
        assert self.cluster.nodes
        self._servers, self._nodes, self._calm_seconds = servers, self.cluster.nodes, 0 if lengths.is_short else CALM_SECONDS
        self.topics = {f"large-{number}": size for number, size in enumerate(partitions)}
        for topic, size in self.topics.items():
            self._nodes.run("topic create", topic, "--partitions", size)
        self._wait_until_healthy()

    def by_name(self) -> dict[str, Callable[[], object]]:
        return {
            "each partition takes a record": self._write_to_all,
            "nothing happens": lambda: time.sleep(self._calm_seconds),
            "node 1 is killed, and each partition takes a record": self._kill,
            "it returns, and catches up": self._return,
            "each node restarts in maintenance mode": self._restart_each,
            "each partition takes a record again": self._write_to_all,
        }

    def memory(self) -> str:
        return rounded(self.cluster.private_mebibytes() / len(self.cluster.pids))

    def _write_to_all(self) -> None:
        for topic, size in self.topics.items():
            idle_state(self.cluster, "producers", 1, size, topic)

    def _kill(self) -> None:
        self._nodes.kill_node(1)
        del self.cluster.pids[0]
        self._write_to_all()

    def _return(self) -> None:
        self._servers.start_again(self.cluster, 1)
        self._wait_until_healthy()

    def _restart_each(self) -> None:
        for node in self._nodes.nodes:
            self._nodes.run("node maintenance", node, TIMEOUT)
            self._nodes.stop_node(node)
            self._servers.start_again(self.cluster, node)
            self._nodes.run("node activate", node, TIMEOUT)
        self._wait_until_healthy()

    def _wait_until_healthy(self) -> None:
        self._nodes.run("cluster status --wait=healthy", TIMEOUT)
