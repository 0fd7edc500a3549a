"""What direct writes cost or gain where the CPUs are the limit.

The other cluster is held at the level before them, or runs the baseline.
"""

import functools
import json
import time
from collections.abc import Iterator, Sequence

from .measurement import SIZES, Turns, heading, kafka_load, queue_load, row
from .servers import Cluster, Servers

LEVEL_WITHOUT = 18
# Partitions, and the size of a value.
WORKLOADS = [(1, 1024), (12, 1024), (100, 1024), (100, 100), (1000, 100)]
# Bounds the disk space. Deleting a topic instead would erase the journal, whose new files slow down the next turn.
RETENTION = "retention.ms=1"
READ_RECORDS = 400_000


def direct_writes(servers: Servers, rounds: int) -> Iterator[str]:
    other, level_max = ("the baseline", None) if servers.baseline else ("without", LEVEL_WITHOUT)
    clusters = [servers.highwater_services(3), servers.highwater_services(3, binary=servers.baseline, feature_level_max=level_max)]
    yield heading("partitions", "values", "records/s", f"to {other}", f"CPU time to {other}", "written directly")
    for partitions, size in WORKLOADS:
        load = functools.partial(kafka_load, f"direct-{partitions}-{size}")
        for cluster in clusters:
            load(cluster, "-create", "-partitions", partitions)
        series = ["highwater_journal_direct_bytes_total", "highwater_journal_commit_bytes_sum"]
        before = [clusters[0].total(name) for name in series]
        turns = Turns(clusters, lambda cluster: load(cluster, "-size", size, "-for=4s"), rounds)
        direct, committed = (clusters[0].total(name) - then for name, then in zip(series, before))
        for cluster in clusters:
            load(cluster, "-set", RETENTION)
        share = f"{direct / committed:.0%}"
        yield row(f"{partitions:,}", SIZES[size], turns.ours("rate"), turns.ratio("rate"), turns.ratio("cpu_us"), share)
    yield ""
    yield heading("workload", "figure", "with direct writes", f"to {other}")
    yield from queues(clusters, rounds)
    yield from reading(clusters, rounds)
    yield from restart(servers, clusters, rounds)


def queues(clusters: Sequence[Cluster], rounds: int) -> Iterator[str]:
    turns = Turns(clusters, lambda cluster: queue_load(cluster, "-size=1024", "-messages=40000"), rounds)
    for name, figure in [("published/s", "publish_rate"), ("consumed/s", "consume_rate")]:
        yield row("a queue, 1 KiB", name, turns.ours(figure), turns.ratio(figure))


def reading(clusters: Sequence[Cluster], rounds: int) -> Iterator[str]:
    def read(cluster: Cluster) -> str:
        began = time.monotonic()
        kafka_load("read", cluster, "-read", READ_RECORDS)
        return json.dumps({"records": READ_RECORDS, "rate": READ_RECORDS / (time.monotonic() - began)})

    for cluster in clusters:
        kafka_load("read", cluster, "-create", "-partitions=12")
        kafka_load("read", cluster, "-size=1024", "-fill", READ_RECORDS)
    turns = Turns(clusters, read, rounds)
    yield row("reading 12 partitions, 1 KiB", "records/s", turns.ours("rate"), turns.ratio("rate"))


def restart(servers: Servers, clusters: Sequence[Cluster], rounds: int) -> Iterator[str]:
    """The clusters still have the partitions of the other rows."""
    def load_and_crash(cluster: Cluster) -> str:
        servers.command_line(cluster, "cluster", "status", "--wait=healthy")
        figures = json.loads(kafka_load("restart", cluster, "-size=1024", "-for=3s"))
        return json.dumps(figures | {"seconds": servers.crash(cluster, len(cluster.pids))})

    # In the topics of the other rows, retention could delete records that the load's consumer still waits for.
    for cluster in clusters:
        kafka_load("restart", cluster, "-create", "-partitions=12")
    turns = Turns(clusters, load_and_crash, rounds, warm_ups=0)
    yield row("restart after `kill -9` behind a full load", "seconds until ready", turns.ours("seconds"), turns.ratio("seconds"))
