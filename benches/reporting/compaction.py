"""Compaction on one node: its CPU time beside Kafka's cleaner, its effect on producers and restarts, and how it scales."""

import json
import os
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import contextmanager
from dataclasses import dataclass
from statistics import median

from .measurement import heading, kafka_load, rounded, row, spread
from .servers import Cluster, Servers
from .tools import run

UPDATES, UPDATES_PER_KEY, VALUE_BYTES = 10_000_000, 10, 100
PROBES_PER_SECOND = 1000


@dataclass(frozen=True)
class Cost:
    """What a server needs to compact a topic."""

    seconds: float
    cpu_seconds: float
    peak_mebibytes: float


def compaction(servers: Servers, rounds: int) -> Iterator[str]:
    ours, theirs = servers.highwater(1), servers.kafka(1)
    yield heading("figure", "Highwater", "compared to", "ratio")
    # The first round warms up the JVM.
    pairs = [(our_cost(servers, ours, UPDATES), kafkas_cost(servers, theirs)) for _ in range(1 + rounds)][1:]
    rates = [(UPDATES / own.cpu_seconds, UPDATES / other.cpu_seconds) for own, other in pairs]
    yield compared("records per CPU second", "", "Kafka's cleaner", rates)

    costs = [own for own, _ in pairs]
    for figure, start in [("a pass", await_pass), ("`topic compact`", start_erasure)]:
        latencies = [produce_p99(servers, start, cost.seconds) for cost in costs]
        yield compared(f"p99 of a producer during {figure}", "ms", "no compaction", latencies)

    servers.stop()
    ours = servers.highwater(1)
    large = our_cost(servers, ours, 10 * UPDATES)
    for figure, unit, own, small in [
        ("time", "s", large.seconds, [10 * cost.seconds for cost in costs]),
        ("CPU time", "s", large.cpu_seconds, [10 * cost.cpu_seconds for cost in costs]),
        ("peak memory", "MiB", large.peak_mebibytes, [cost.peak_mebibytes for cost in costs]),
    ]:
        yield compared(f"{figure} for ten times the keys and updates", unit, "ten small passes", [(own, one) for one in small])

    with filled(ours, "-fill", 4 << 20, "-size", 1024) as topic:
        before = [1000 * servers.restart_last() for _ in range(1 + rounds)]
        compact(servers, ours, topic)
        after = [1000 * servers.restart_last() for _ in range(1 + rounds)]
    yield compared("start with 4 GiB of compacted records", "ms", "before their pass", list(zip(after, before))[1:])


def compared(figure: str, unit: str, other: str, pairs: Sequence[tuple[float, float]]) -> str:
    value = f"{rounded(median(own for own, _ in pairs))} {unit}".strip()
    return row(figure, value, other, spread([own / base for own, base in pairs]))


@contextmanager
def filled(cluster: Cluster, *options: object) -> Iterator[str]:
    """Provides a topic with one partition, which is not compacted yet."""
    topic = f"updates-{time.time_ns()}"
    kafka_load(topic, cluster, "-create", "-partitions=1")
    kafka_load(topic, cluster, *options)
    os.sync()
    yield topic
    kafka_load(topic, cluster, "-delete")


def updates(count: int) -> list[object]:
    return ["-fill", count, "-keys", count // UPDATES_PER_KEY, "-size", VALUE_BYTES]


def compact(servers: Servers, cluster: Cluster, topic: str, *options: str) -> None:
    kafka_load(topic, cluster, "-set=cleanup.policy=compact")
    run(servers.programs / "highwater", "topic", "compact", topic, "--server", cluster.addresses("grpc"), *options)


def start_erasure(servers: Servers, cluster: Cluster, topic: str) -> None:
    compact(servers, cluster, topic, "--no-wait")


def await_pass(servers: Servers, cluster: Cluster, topic: str) -> None:
    """Returns when the node has begun a pass by itself."""
    kafka_load(topic, cluster, "-set=max.compaction.lag.ms=1")
    kafka_load(topic, cluster, "-set=cleanup.policy=compact")
    servers.wait_for_metric(cluster, "highwater_topic_compaction_backlog_bytes")


def our_cost(servers: Servers, cluster: Cluster, count: int) -> Cost:
    with filled(cluster, *updates(count)) as topic:
        return cost_of(cluster, lambda: compact(servers, cluster, topic))


def kafkas_cost(servers: Servers, cluster: Cluster) -> Cost:
    def clean() -> None:
        kafka_load(topic, cluster, "-set=cleanup.policy=compact")
        servers.wait_for_kafkas_cleaner(topic, UPDATES)

    with filled(cluster, *updates(UPDATES)) as topic:
        # The cleaner leaves out the active segment, so further records must begin a new one.
        kafka_load(topic, cluster, "-set=segment.ms=1")
        kafka_load(topic, cluster, "-fill=2", "-rate=1")
        return cost_of(cluster, clean)


def cost_of(cluster: Cluster, work: Callable[[], None]) -> Cost:
    began, cpu_before, peak = time.monotonic(), cluster.cpu_seconds(), 0.0
    with ThreadPoolExecutor() as threads:
        working = threads.submit(work)
        while wait([working], timeout=0.1).not_done:
            peak = max(peak, cluster.private_mebibytes())
        working.result()
    return Cost(time.monotonic() - began, cluster.cpu_seconds() - cpu_before, peak)


def produce_p99(servers: Servers, start: Callable[[Servers, Cluster, str], None], seconds: float) -> tuple[float, float]:
    """Writes to a topic for as long as its pass takes. Returns the latency with the pass, and the one before it."""
    def probe() -> float:
        options = [*updates(int(seconds * PROBES_PER_SECOND)), "-rate", PROBES_PER_SECOND]
        return float(json.loads(kafka_load(topic, cluster, *options))["p99_ms"])

    # A node that still frees the files of the last round would be slow without a pass too.
    servers.stop()
    cluster = servers.highwater(1)
    with filled(cluster, *updates(UPDATES)) as topic:
        before = probe()
        start(servers, cluster, topic)
        return probe(), before
