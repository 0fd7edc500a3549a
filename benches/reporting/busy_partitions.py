"""Workloads with small batches for many partitions, in which the cost of one log entry decides."""

from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from copy import copy

from .latency_chart import PARTITIONS, PERCENTILES, SYSTEMS
from .measurement import SIZES, Turns, heading, kafka_load, latency, queue_load, row, topic_in, warmed_up
from .servers import Cluster, Servers
from .shared_nodes import draining_backlog, neighbours

# Partitions, and the size of a value.
WORKLOADS = [(100, 100), (100, 1024), (1, 1024)]
MANY_PARTITIONS = [(1000, 100), (1000, 1024)]
# A burst of 5 s fits into the page cache, so Kafka does not touch the disk during it.
SUSTAINED = ["-for=13s", "-lead-in=3s"]
# The topics that take turns: the place of a cluster, and a setting. The first two have the defaults.
TOPICS = [(0, ""), (1, ""), (1, "flush.messages=1"), (0, "durability=memory")]
# Who syncs, and the places of Highwater's topic and of Kafka's. Rows with the same topic thus have the same figure.
PAIRS = {"Highwater": (0, 1), "both": (0, 2), "neither": (3, 1)}
# The producers, the partitions, the size of a value, and how many of the topics take turns.
SUSTAINED_WORKLOADS = [(1, 1, 1024, 4), (1, 100, 1024, 4), (1, 100, 100, 2), (1, 1000, 100, 2), (50, 100, 1024, 2)]
FANOUT_QUEUES = 200
BACKLOG_RECORDS, TURN_SECONDS = 1_000_000, 8
RATES = [1_000, 10_000, 20_000, 40_000, 60_000]


def busy_partitions(servers: Servers, rounds: int) -> Iterator[str]:
    clusters = warm_clusters(servers)
    names = ["who syncs", "producers", "partitions", "values", "records/s", "to Kafka", "CPU time to Kafka"]
    yield heading(*names, "CPU µs: nodes, load generator")
    for producers, partitions, size, count in SUSTAINED_WORKLOADS:
        topics = [(clusters[place], setting) for place, setting in TOPICS[:count]]
        turns = with_settings(topics, rounds, partitions, "-size", size, "-producers", producers, *SUSTAINED)
        for syncing, (own, other) in PAIRS.items():
            if max(own, other) < count:
                ratios = [turns.ratio(figure, other, own) for figure in ["rate", "cpu_us"]]
                times = f"{turns.median(own, 'cpu_us')}, {turns.median(own, 'client_us')}"
                yield row(syncing, producers, f"{partitions:,}", f"{SIZES[size]} of JSON", turns.median(own, "rate"), *ratios, times)


def with_settings(topics: Sequence[tuple[Cluster, str]], rounds: int, partitions: int, *options: object) -> Turns:
    """Lets new topics take turns, each in its cluster and with its setting."""
    # A copy of its cluster stands for each topic.
    sides = [copy(cluster) for cluster, _ in topics]
    with ExitStack() as stack:
        names = {id(side): stack.enter_context(topic_in([side], partitions)) for side in sides}
        for side, (_, setting) in zip(sides, topics):
            if setting:
                kafka_load(names[id(side)], side, "-set", setting)
        return Turns(sides, lambda side: kafka_load(names[id(side)], side, *options), rounds)


def latencies(servers: Servers, rounds: int) -> Iterator[str]:
    """The first table is that of the chart."""
    clusters = warm_clusters(servers)
    yield heading("records/s", *(f"{system}: {name}, ms" for system in SYSTEMS for name, _, _ in PERCENTILES))
    for rate in RATES:
        turns = measured(clusters, rounds, PARTITIONS, "-rate", rate, f"-for={TURN_SECONDS}s")
        yield row(f"{rate:,}", *(turns.median(place, figure) for place in range(len(SYSTEMS)) for _, figure, _ in PERCENTILES))
    yield ""
    yield from neighbours(clusters, "Kafka", rounds, TURN_SECONDS)
    yield ""
    yield from draining_backlog(clusters, "Kafka", rounds, BACKLOG_RECORDS, TURN_SECONDS)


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


def measured(clusters: list[Cluster], rounds: int, partitions: int, *options: object) -> Turns:
    with topic_in(clusters, partitions) as topic:
        return Turns(clusters, lambda cluster: kafka_load(topic, cluster, *options), rounds)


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
