"""Workloads with small batches for many partitions, in which the cost of one log entry decides."""

from __future__ import annotations

import functools
import time
from collections.abc import Iterator, Sequence

from .measurement import SIZES, Turns, heading, kafka_load, latency, queue_load, row, warmed_up
from .servers import Cluster, Servers

# Partitions, and the size of a value.
WORKLOADS = [(100, 100), (100, 1024), (1, 1024)]
MANY_PARTITIONS = [(1000, 100), (1000, 1024)]
# A burst of 5 s fits into the page cache, so Kafka does not touch the disk during it.
SUSTAINED = ["-for=13s", "-lead-in=3s"]
# The settings of Highwater's topic and of Kafka's. The last one is Kafka's default: it never syncs.
EQUAL_DURABILITY = [("durability=fsync", "flush.messages=1"), ("durability=memory", f"flush.messages={2**63 - 1}")]
FANOUT_QUEUES = 200


def busy_partitions(servers: Servers, rounds: int) -> Iterator[str]:
    clusters = warm_clusters(servers)
    steady = measured(clusters, rounds, 100, "-rate=1000")
    yield heading("partitions", "values", "records/s", "to Kafka", "CPU time to Kafka")
    for partitions, size in sorted([*WORKLOADS, MANY_PARTITIONS[0]]):
        yield row(*rates(partitions, size, measured(clusters, rounds, partitions, "-size", size, *SUSTAINED)))
    yield from latency("at 1,000 records/s over 100 partitions", ["to Kafka"], steady)


def equal_durability(servers: Servers, rounds: int) -> Iterator[str]:
    clusters = warm_clusters(servers)
    yield heading("Highwater", "Kafka", "partitions", "values", "records/s", "to Kafka", "CPU time to Kafka")
    for settings in EQUAL_DURABILITY:
        for partitions, size in sorted(WORKLOADS):
            turns = measured(clusters, rounds, partitions, "-size", size, *SUSTAINED, settings=settings)
            yield row(*(f"`{setting}`" for setting in settings), *rates(partitions, size, turns))


def warm_clusters(servers: Servers) -> list[Cluster]:
    clusters = [servers.highwater(3), warmed_up(servers.kafka(3))]
    # Full speed takes other paths through Kafka, which the JVM has to compile too.
    measured(clusters[1:], 2, 100, "-size=100", "-for=30s")
    return clusters


def bursts(servers: Servers, rounds: int) -> Iterator[str]:
    clusters, others = contenders(servers, "Kafka", warmed_up(servers.kafka(3)))
    steady = measured(clusters, rounds, 100, "-rate=1000")
    yield heading("partitions", "values", "records/s", *others, "CPU time to Kafka")
    for partitions, size in sorted(WORKLOADS + MANY_PARTITIONS):
        yield row(*rates(partitions, size, measured(clusters, rounds, partitions, "-size", size)))
    yield from latency("at 1,000 records/s over 100 partitions", others, steady)


def measured(clusters: list[Cluster], rounds: int, partitions: int, *options: object, settings: Sequence[str] = ()) -> Turns:
    """`settings` has a setting for the topic of each cluster, or none at all."""
    load = functools.partial(kafka_load, f"busy-{time.monotonic_ns()}")
    for cluster in clusters:
        load(cluster, "-create", "-partitions", partitions)
    for cluster, setting in zip(clusters, settings):
        load(cluster, "-set", setting)
    turns = Turns(clusters, lambda cluster: load(cluster, *options), rounds)
    for cluster in clusters:
        load(cluster, "-delete")
    return turns


def rates(partitions: int, size: int, turns: Turns) -> list[str]:
    return [f"{partitions:,}", f"{SIZES[size]} of JSON", turns.ours("rate"), *turns.ratios("rate"), turns.ratio("cpu_us")]


def fanout(servers: Servers, rounds: int) -> Iterator[str]:
    clusters, others = contenders(servers, "RabbitMQ", servers.rabbitmq(3))
    turns = Turns(clusters, lambda cluster: queue_load(cluster, "-fanout", FANOUT_QUEUES, "-seconds=4"), rounds)
    yield heading("queues", "confirmed messages/s", *others)
    yield row(FANOUT_QUEUES, turns.ours("rate"), *turns.ratios("rate"))


def contenders(servers: Servers, name: str, other: Cluster) -> tuple[list[Cluster], list[str]]:
    """Returns Highwater's cluster followed by the others, and a heading for each of the others."""
    if servers.baseline is None:
        return [servers.highwater(3), other], [f"to {name}"]
    return [servers.highwater(3), other, servers.highwater(3, binary=servers.baseline)], [f"to {name}", "to the baseline"]
