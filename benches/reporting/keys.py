"""Keyed topics: what it costs to load a key and to write on its condition, and what the index costs everything else."""

import json
from collections.abc import Iterator
from dataclasses import dataclass, replace
from itertools import product

from .few_and_many import few_and_many
from .lengths import Lengths
from .measurement import Turns, cpu_seconds_above_idle, heading, kafka_load, record_load, row, wait_until_quiet
from .servers import Cluster, Servers

TOPIC = "accounts"
WRITERS, WRITERS_PARTITIONS = 64, 4
LOADED_EVENTS, RECORDS = 10, [100_000, 10_000_000]
MEMORY_KEYS = [1_000_000, 10_000_000]
NATS_KEYS, NATS_EVENTS = 1_000_000, 2
LOADS = {"the history": False, "the latest value": True}
CLIENTS = {"the Go package": True, "a stub's separate calls": False}
PRODUCER_PARTITIONS = 12
LAG = f'highwater_key_index_lag{{topic="{TOPIC}"}}'
# A replica indexes about 4,096 records at a time. Fewer wait for a quiet half minute.
UNINDEXED_RECORDS_MAX = 2 * 4096


@dataclass(frozen=True)
class Plan:
    """The full or the short form."""

    rounds: int
    warm_ups: int
    # Divides the numbers of keys and records.
    divisor: int
    turn: str
    # What a single node may leave without an index. A lookup scans it, which would cost the same in a small log.
    lag_max: int


def keys(servers: Servers, lengths: Lengths) -> Iterator[str]:
    short = Plan(rounds=1, warm_ups=0, divisor=500, turn="-for=200ms", lag_max=UNINDEXED_RECORDS_MAX)
    plan = short if lengths.is_short else Plan(lengths.rounds, warm_ups=1, divisor=1, turn="-for=2s", lag_max=0)
    for number, table in enumerate([attempts, large_logs, beside_nats, producers]):
        yield from [""] * bool(number)
        yield from table(servers, plan)
        servers.stop()


def attempts(servers: Servers, plan: Plan) -> Iterator[str]:
    cluster = servers.highwater(3)
    create(servers, cluster, WRITERS_PARTITIONS)
    fill(cluster, WRITERS, 1)
    yield heading(f"condition of {WRITERS} writers on different keys", "attempts per write", "writes/s")
    for name, per_key in [("`per_key`", True), ("the whole partition", False)]:
        options = ["-keys", WRITERS, "-workers", WRITERS, "-latest", f"-per-key={per_key}", plan.turn, "update"]
        turns = Turns([cluster], lambda cluster: record_load(TOPIC, cluster, *options), plan.rounds, warm_ups=0)
        yield row(name, turns.ours("attempts", 3), turns.ours("rate"))


def large_logs(servers: Servers, plan: Plan) -> Iterator[str]:
    """Each log has a node of its own. All are filled first, so that they wait for their quiet half minute together."""
    def filled(count: int, events: int) -> Cluster:
        node = servers.highwater(1)
        create(servers, node, 1)
        fill(node, count, events)
        return node

    def microseconds(records: int) -> dict[str, float]:
        node = by_records[records]
        options = ["-keys", records // LOADED_EVENTS, "-events", LOADED_EVENTS, "-workers=16", plan.turn]
        printed, seconds = cpu_seconds_above_idle(node, lambda: record_load(TOPIC, node, *options, "load"))
        return {f"load a key's {LOADED_EVENTS} events": 1e6 * seconds / json.loads(printed)["records"]}

    def mebibytes(count: int) -> dict[str, float]:
        record_load(TOPIC, by_keys[count], "-keys", count, plan.turn, "update")
        return {"after loading and writing random keys": by_keys[count].private_mebibytes()}

    key_counts, record_counts = ([count // plan.divisor for count in counts] for counts in [MEMORY_KEYS, RECORDS])
    by_keys = {count: filled(count, 1) for count in key_counts}
    by_records = {count: filled(count // LOADED_EVENTS, LOADED_EVENTS) for count in record_counts}
    for node in [*by_keys.values(), *by_records.values()]:
        wait_for_index(servers, node, plan.lag_max)
    for records in record_counts * plan.warm_ups:
        microseconds(records)
    yield from few_and_many("a node's CPU time", "µs", "records", record_counts, plan.rounds, microseconds)
    yield ""
    yield from few_and_many("a node's private memory", "MiB", "keys", key_counts, plan.rounds, mebibytes)


def beside_nats(servers: Servers, plan: Plan) -> Iterator[str]:
    ours, theirs, count = servers.highwater(3), servers.nats(3), NATS_KEYS // plan.divisor
    create(servers, ours, 1)
    for cluster in [ours, theirs]:
        fill(cluster, count, NATS_EVENTS)
    wait_for_index(servers, ours, 3 * UNINDEXED_RECORDS_MAX)
    what = f"what is read, among {count:,} keys"
    yield heading(what, "client", "writes/s", "to NATS", "CPU time to NATS", "attempts per write, to NATS")
    for (name, only_latest), (client, uses_package) in product(LOADS.items(), CLIENTS.items()):
        options = ["-keys", count, "-events", NATS_EVENTS, "-workers", WRITERS, plan.turn]
        options += [f"-latest={only_latest}", f"-package={uses_package}"]
        turns = Turns([ours, theirs], lambda on: record_load(TOPIC, on, *options, "update"), plan.rounds, plan.warm_ups)
        yield row(name, client, turns.ours("rate"), *map(turns.ratio, ["rate", "cpu_us", "attempts"]))


def producers(servers: Servers, plan: Plan) -> Iterator[str]:
    def load(cluster: Cluster) -> str:
        printed = kafka_load(TOPIC if cluster is keyed else "plain", cluster, "-size=100", plan.turn)
        # The index may be built after the last acknowledgement, and is part of the cost.
        if cluster is keyed:
            wait_for_index(servers, cluster, 3 * PRODUCER_PARTITIONS * UNINDEXED_RECORDS_MAX)
        else:
            wait_until_quiet([cluster])
        return printed

    def compared(name: str, ours: Cluster, other_name: str, other: Cluster) -> str:
        turns = Turns([ours, other], load, plan.rounds, plan.warm_ups)
        return row(name, other_name, turns.ours("rate"), turns.ratio("rate"), turns.ratio("cpu_us"))

    def with_plain_topic(cluster: Cluster) -> Cluster:
        kafka_load("plain", cluster, "-create", "-partitions", PRODUCER_PARTITIONS)
        return cluster

    plain = with_plain_topic(servers.highwater(3))
    # The same nodes, which take a turn of their own with a keyed topic.
    keyed = replace(plain)
    create(servers, keyed, PRODUCER_PARTITIONS)
    yield heading("a producer at full speed", "compared with", "records/s", "ratio", "ratio of CPU time")
    yield compared("`keyed=true`", keyed, "a topic without it", plain)
    if servers.baseline:
        # New nodes, so that they have no more history than the others.
        servers.stop()
        ours, earlier = (with_plain_topic(servers.highwater(3, binary=binary)) for binary in [None, servers.baseline])
        yield compared("a topic without it", ours, "the baseline", earlier)


def create(servers: Servers, cluster: Cluster, partitions: int) -> None:
    options = ["--partitions", partitions, "--replication-factor", len(cluster.pids), "--config=keyed=true"]
    servers.command_line(cluster, "topic", "create", TOPIC, *options)


def fill(cluster: Cluster, count: int, events: int) -> None:
    record_load(TOPIC, cluster, "-keys", count, "-events", events, "-workers=16", "fill")


def wait_for_index(servers: Servers, cluster: Cluster, lag_max: int) -> None:
    """Also waits for the merges, which the metric does not show."""
    servers.wait("the index has caught up", lambda: cluster.total(LAG) <= lag_max, poll_seconds=0.5)
    wait_until_quiet([cluster])
