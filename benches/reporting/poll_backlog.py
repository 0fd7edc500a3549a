"""The nodes' CPU time for a backlog through `Poll`, beside a Kafka consumer. Both have default settings."""

from collections.abc import Callable, Iterator
from statistics import median

from .lengths import Lengths
from .measurement import cpu_seconds_above_idle, heading, kafka_load, order_of_turns, record_load, rounded, row, spread
from .measurement import wait_until_quiet
from .servers import Servers

TOPIC, RECORDS, PARTITIONS = "backlog", 1_000_000, 12
# As in the table `grpc`, so each partition has batches of about 40 records.
RECORDS_PER_WRITE = 500


def poll_backlog(servers: Servers, lengths: Lengths) -> Iterator[str]:
    records, rounds = (2000, 1) if lengths.is_short else (RECORDS, lengths.rounds)
    cluster = servers.highwater(3)
    servers.command_line(cluster, "topic", "create", TOPIC, "--partitions", PARTITIONS, "--replication-factor=3")
    record_load(TOPIC, cluster, "-keys", records, "-batch", RECORDS_PER_WRITE, "-workers=8", "fill")
    consumers: list[Callable[[], str]] = [
        lambda: record_load(TOPIC, cluster, "-keys", records, "-workers=1", "poll"),
        lambda: kafka_load(TOPIC, cluster, "-read", records, "-in-group"),
    ]
    # The first group makes the cluster create its coordinators.
    for consume in consumers:
        consume()
    ours: list[float] = []
    theirs: list[float] = []
    for number in range(rounds):
        for place in order_of_turns(len(consumers), number):
            wait_until_quiet([cluster])
            [ours, theirs][place].append(1e6 * cpu_seconds_above_idle(cluster, consumers[place])[1] / records)
    yield heading("backlog", "nodes' CPU time per record through `Poll`", "with a Kafka consumer", "ratio")
    costs = (f"{rounded(median(side))} µs" for side in [ours, theirs])
    yield row(f"{records:,} records of 100 B", *costs, spread([own / other for own, other in zip(ours, theirs)]))
