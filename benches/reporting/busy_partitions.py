"""Workloads with small batches for many partitions, in which the cost of one log entry decides."""

from collections.abc import Iterator, Sequence

from .latency_chart import PARTITIONS, PERCENTILES, SYSTEMS
from .measurement import SIZES, Turns, heading, kafka_load, latency, queue_load, row, topic_in, warmed_up
from .servers import Cluster, Servers
from .shared_nodes import draining_backlog, neighbours

# Partitions, and the size of a value.
WORKLOADS = [(100, 100), (100, 1024), (1, 1024)]
MANY_PARTITIONS = [(1000, 100), (1000, 1024)]
# A burst of 5 s fits into the page cache, so Kafka does not touch the disk during it.
SUSTAINED = ["-for=13s", "-lead-in=3s"]
# Who syncs, with the settings of Highwater's topic and of Kafka's. By default, only Highwater does.
DURABILITY = {"Highwater": [], "both": ["durability=fsync", "flush.messages=1"], "neither": ["durability=memory"]}
# Who syncs, the producers, the partitions, and the size of a value.
SUSTAINED_WORKLOADS = [
    *(("Highwater", 1, *workload) for workload in sorted([*WORKLOADS, MANY_PARTITIONS[0]])),
    ("Highwater", 50, 100, 1024),
    *((syncing, 1, partitions, 1024) for syncing in ["both", "neither"] for partitions in [1, 100]),
]
FANOUT_QUEUES = 200
BACKLOG_RECORDS, TURN_SECONDS = 1_000_000, 8
RATES = [1_000, 10_000, 20_000, 40_000, 60_000]


def busy_partitions(servers: Servers, rounds: int) -> Iterator[str]:
    clusters = warm_clusters(servers)
    names = ["who syncs", "producers", "partitions", "values", "records/s", "to Kafka", "CPU time to Kafka"]
    yield heading(*names, "CPU µs: nodes, load generator")
    for syncing, producers, partitions, size in SUSTAINED_WORKLOADS:
        options = ["-size", size, "-producers", producers, *SUSTAINED]
        turns = measured(clusters, rounds, partitions, *options, settings=DURABILITY[syncing])
        yield row(syncing, producers, *rates(partitions, size, turns), f"{turns.ours('cpu_us')}, {turns.ours('client_us')}")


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


def measured(clusters: list[Cluster], rounds: int, partitions: int, *options: object, settings: Sequence[str] = ()) -> Turns:
    """`settings` has a setting for the topic of each of the first clusters."""
    with topic_in(clusters, partitions) as topic:
        for cluster, setting in zip(clusters, settings):
            kafka_load(topic, cluster, "-set", setting)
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
