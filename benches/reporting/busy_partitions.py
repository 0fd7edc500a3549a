"""Workloads with small batches for many partitions, in which the cost of one log entry decides."""

from __future__ import annotations

import functools
import json
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, wait

from .measurement import SIZES, Turns, heading, kafka_load, latency, queue_load, rounded, row, warmed_up
from .servers import Cluster, Servers

# Many load generators send one random value over and over.
CONTENTS = {"json": " of JSON", "repeated": ", repeated"}
# Partitions, and the size of a value.
WORKLOADS = [(100, 100), (100, 1024), (1, 1024)]
MANY_PARTITIONS = [(1000, 100), (1000, 1024)]
# A burst of 5 s fits into the page cache, so Kafka does not touch the disk during it.
SUSTAINED = ["-for=13s", "-lead-in=3s"]
FANOUT_QUEUES = 200
OVERLOAD_PARTITIONS, OVERLOAD_TIME = 1000, "10s"
BACKLOGS_MIB = [16, 128, 512]
LONG_OVERLOAD_MINUTES = 12
OVERLOAD_FIGURES = ["records/s", "mean produce request", "elections", "peak memory of three nodes"]


def busy_partitions(servers: Servers, rounds: int) -> Iterator[str]:
    clusters = warm_clusters(servers)
    steady = measured(clusters, rounds, 100, "-rate=1000")
    yield from sustained(clusters, rounds, [*WORKLOADS, MANY_PARTITIONS[0]], "json")
    yield from latency("at 1,000 records/s over 100 partitions", ["to Kafka"], steady)


def repeated_values(servers: Servers, rounds: int) -> Iterator[str]:
    yield from sustained(warm_clusters(servers), rounds, WORKLOADS, "repeated")


def warm_clusters(servers: Servers) -> list[Cluster]:
    clusters = [servers.highwater(3), warmed_up(servers.kafka(3))]
    # Full speed takes other paths through Kafka, which the JVM has to compile too.
    measured(clusters[1:], 2, 100, "-size=100", "-for=30s")
    return clusters


def sustained(clusters: list[Cluster], rounds: int, workloads: list[tuple[int, int]], content: str) -> Iterator[str]:
    yield heading("partitions", "values", "records/s", "to Kafka", "CPU time to Kafka")
    for partitions, size in sorted(workloads):
        turns = measured(clusters, rounds, partitions, "-size", size, "-content", content, *SUSTAINED)
        yield rates(partitions, SIZES[size] + CONTENTS[content], turns)


def bursts(servers: Servers, rounds: int) -> Iterator[str]:
    clusters, others = contenders(servers, "Kafka", warmed_up(servers.kafka(3)))
    steady = measured(clusters, rounds, 100, "-rate=1000")
    yield heading("partitions", "values", "records/s", *others, "CPU time to Kafka")
    for partitions, size in sorted(WORKLOADS + MANY_PARTITIONS):
        yield rates(partitions, SIZES[size] + CONTENTS["json"], measured(clusters, rounds, partitions, "-size", size))
    yield from latency("at 1,000 records/s over 100 partitions", others, steady)


def measured(clusters: list[Cluster], rounds: int, partitions: int, *options: object) -> Turns:
    load = functools.partial(kafka_load, f"busy-{time.monotonic_ns()}")
    for cluster in clusters:
        load(cluster, "-create", "-partitions", partitions)
    turns = Turns(clusters, lambda cluster: load(cluster, *options), rounds)
    for cluster in clusters:
        load(cluster, "-delete")
    return turns


def rates(partitions: int, values: str, turns: Turns) -> str:
    return row(f"{partitions:,}", values, turns.ours("rate"), *turns.ratios("rate"), turns.ratio("cpu_us"))


def fanout(servers: Servers, rounds: int) -> Iterator[str]:
    clusters, others = contenders(servers, "RabbitMQ", servers.rabbitmq(3))
    turns = Turns(clusters, lambda cluster: queue_load(cluster, "-fanout", FANOUT_QUEUES, "-seconds=4"), rounds)
    yield heading("queues", "confirmed messages/s", *others)
    yield row(FANOUT_QUEUES, turns.ours("rate"), *turns.ratios("rate"))


def overload(servers: Servers, _rounds: int) -> Iterator[str]:
    """A producer always has more records than the cluster takes, and lets more and more of them wait."""
    cluster = servers.highwater(3)
    load = functools.partial(kafka_load, "overload", cluster)
    load("-create", "-partitions", OVERLOAD_PARTITIONS)
    load()
    yield heading("producer's backlog", *OVERLOAD_FIGURES)
    for backlog in BACKLOGS_MIB:
        yield row(f"{backlog} MiB", *overloaded(cluster, "-backlog", backlog, "-for", OVERLOAD_TIME))


def long_overload(servers: Servers, _rounds: int) -> Iterator[str]:
    """Shows whether memory levels off."""
    cluster = servers.highwater(3)
    load = functools.partial(kafka_load, "overload", cluster)
    load("-create", "-partitions=100")
    for setting in ["segment.bytes", "retention.bytes"]:
        load("-set", f"{setting}={32 << 20}")
    # The first consumer group creates the coordinators' partitions, whose first leaders would count as elections.
    load()
    yield heading("minute", *OVERLOAD_FIGURES)
    for minute in range(1, LONG_OVERLOAD_MINUTES + 1):
        yield row(minute, *overloaded(cluster, "-size=100", "-for=1m"))


def overloaded(cluster: Cluster, *options: object) -> list[object]:
    """Loads the cluster, and returns the `OVERLOAD_FIGURES`."""
    before, peak = counters(cluster), 0.0
    with ThreadPoolExecutor() as pool:
        running = pool.submit(kafka_load, "overload", cluster, *options)
        while wait([running], timeout=0.2).not_done:
            peak = max(peak, cluster.private_mebibytes())
    elections, seconds, requests = (now - then for now, then in zip(counters(cluster), before))
    rate, request_ms = json.loads(running.result())["rate"], 1000 * seconds / requests
    return [rounded(rate), f"{rounded(request_ms)} ms", int(elections), f"{rounded(peak)} MiB"]


def counters(cluster: Cluster) -> list[float]:
    requests = [f'highwater_kafka_request_duration_seconds_{part}{{api="Produce"}}' for part in ["sum", "count"]]
    return [cluster.total(series) for series in ["highwater_elections_won_total", *requests]]


def contenders(servers: Servers, name: str, other: Cluster) -> tuple[list[Cluster], list[str]]:
    """Returns Highwater's cluster followed by the others, and a heading for each of the others."""
    if servers.baseline is None:
        return [servers.highwater(3), other], [f"to {name}"]
    return [servers.highwater(3), other, servers.highwater(3, binary=servers.baseline)], [f"to {name}", "to the baseline"]
