"""Transactions of 100 records over three partitions, beside Kafka with and without a sync of each batch."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import product
from statistics import median

from .measurement import KAFKA_WARM_UP, SIZES, heading, kafka_load, measure, rounded, row, spread
from .servers import Cluster, Servers


def transactions(servers: Servers, rounds: int) -> Iterator[str]:
    highwater, kafka = servers.highwater(3), servers.kafka(3)
    systems = [("plain", highwater), ("synced", kafka), ("plain", kafka)]
    for system in systems:
        kafka_load(*system, "-create", "-partitions=3")
    kafka_load("synced", kafka, "-set=flush.messages=1")
    rate("plain", kafka, "-transactors=16", "-size=100", f"-for={KAFKA_WARM_UP}")
    yield heading("producers", "values", "transactions/s", "to Kafka that syncs", "to Kafka")
    for (size, name), producers in product(SIZES.items(), [1, 16]):
        options = ["-transactors", producers, "-size", size, "-for=3s"]
        turns = [[rate(*system, *options) for system in systems] for _ in range(1 + rounds)][1:]
        ratios = [spread([turn[0] / turn[other] for turn in turns]) for other in [1, 2]]
        yield row(producers, name, rounded(median(turn[0] for turn in turns)), *ratios)


def rate(topic: str, cluster: Cluster, *options: object) -> float:
    return measure(cluster, lambda _: kafka_load(topic, cluster, "-partitions=3", *options))["rate"]
