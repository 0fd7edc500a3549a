"""Workloads with small batches for many partitions, in which the cost of one log entry decides."""

from __future__ import annotations

import functools
import json
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, wait

from .measurement import SIZES, Turns, heading, kafka_load, latency, queue_load, rounded, row, warmed_up
from .servers import Cluster, Servers

CONTENTS = {"json": "JSON", "zeros": "zeros"}
# Zeros stand for the one repeated value of many load generators. With 1,000 partitions, batches are too small for it to matter.
WORKLOADS = [
    *((partitions, size, content) for partitions, size in [(1, 1024), (100, 100), (100, 1024)] for content in CONTENTS),
    (1000, 100, "json"),
    (1000, 1024, "json"),
]
FANOUT_QUEUES = 200
OVERLOAD_PARTITIONS, OVERLOAD_TIME = 1000, "10s"
BACKLOGS_MIB = [16, 128, 512]


def busy_partitions(servers: Servers, rounds: int) -> Iterator[str]:
    clusters, others = contenders(servers, "Kafka", warmed_up(servers.kafka(3)))

    def measured(partitions: int, size: int, content: str, rate: int = 0) -> Turns:
        load = functools.partial(kafka_load, f"busy-{partitions}-{size}-{content}-{rate}")
        for cluster in clusters:
            load(cluster, "-create", "-partitions", partitions)
        turns = Turns(clusters, lambda cluster: load(cluster, "-size", size, "-content", content, "-rate", rate), rounds)
        for cluster in clusters:
            load(cluster, "-delete")
        return turns

    steady = measured(100, 1024, "json", rate=1000)
    yield heading("partitions", "values", "records/s", *others, "CPU time to Kafka")
    for partitions, size, content in WORKLOADS:
        turns, values = measured(partitions, size, content), f"{SIZES[size]} of {CONTENTS[content]}"
        yield row(f"{partitions:,}", values, turns.ours("rate"), *turns.ratios("rate"), turns.ratio("cpu_us"))
    yield from latency("at 1,000 records/s over 100 partitions", others, steady)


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
    yield heading("producer's backlog", "records/s", "mean produce request", "elections", "peak memory of three nodes")
    for backlog in BACKLOGS_MIB:
        before, peak = counters(cluster), 0.0
        with ThreadPoolExecutor() as pool:
            running = pool.submit(load, "-backlog", backlog, "-for", OVERLOAD_TIME)
            while wait([running], timeout=0.2).not_done:
                peak = max(peak, cluster.private_mebibytes())
        elections, seconds, requests = (now - then for now, then in zip(counters(cluster), before))
        rate, request_ms = json.loads(running.result())["rate"], 1000 * seconds / requests
        yield row(f"{backlog} MiB", rounded(rate), f"{rounded(request_ms)} ms", int(elections), f"{rounded(peak)} MiB")


def counters(cluster: Cluster) -> list[float]:
    requests = [f'highwater_kafka_request_duration_seconds_{part}{{api="Produce"}}' for part in ["sum", "count"]]
    return [cluster.total(series) for series in ["highwater_elections_won_total", *requests]]


def contenders(servers: Servers, name: str, other: Cluster) -> tuple[list[Cluster], list[str]]:
    """Returns Highwater's cluster followed by the others, and a heading for each of the others."""
    if servers.baseline is None:
        return [servers.highwater(3), other], [f"to {name}"]
    return [servers.highwater(3), other, servers.highwater(3, binary=servers.baseline)], [f"to {name}", "to the baseline"]
