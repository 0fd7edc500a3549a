"""The main paths beside an earlier build. Without `--baseline`, a build meets itself, which shows the noise."""

import functools
import json
import time
from collections.abc import Iterator, Sequence

from .lengths import Lengths
from .measurement import Turns, client_load, heading, kafka_load, record_load, row, topic_in
from .servers import Cluster, Servers
from .shared_nodes import neighbours

# A name, the partitions, and the options. The values have 1 KiB.
KAFKA_LOADS = [
    ("1 partition at full speed", 1, []),
    ("12 partitions at full speed", 12, []),
    ("100 partitions at full speed", 100, []),
    ("100 partitions at 30,000 records/s", 100, ["-rate=30000"]),
    ("100 partitions at 5,000 records/s from 50 producers", 100, ["-rate=5000", "-producers=50"]),
]
WRITE_PARTITIONS, RECORDS_PER_WRITE = 12, 500
TLS_RECORDS = 200_000
# A name, the records, and whether the leader is new. The last one is four times what followers keep in the page cache.
REPLAYS = [
    ("a replay of 200 MB", 200_000, False),
    ("a new leader's first 200 MB", 200_000, True),
    ("a new leader's first 1 GB", 1_000_000, True),
]
FIGURES = ["cpu_us", "rate", "p50_ms"]


def beside_baseline(servers: Servers, lengths: Lengths) -> Iterator[str]:
    rounds, seconds, written = (1, 0.1, 1000) if lengths.is_short else (lengths.rounds, 4, 400_000)
    clusters = [servers.highwater(3), servers.highwater(3, binary=servers.baseline)]
    other = "the baseline" if servers.baseline else "itself"
    yield heading("workload", *(cell for name in ["CPU time, µs", "records/s", "median, ms"] for cell in [name, f"to {other}"]))
    for name, partitions, options in KAFKA_LOADS:
        with topic_in(clusters, partitions) as topic:
            load = functools.partial(kafka_load, topic)
            turns = Turns(clusters, lambda cluster: load(cluster, "-content=random", f"-for={seconds}s", *options), rounds)
            yield row(name, *turns.with_ratios(*FIGURES))
    with topic_in(clusters, WRITE_PARTITIONS) as topic:
        fill = ["-keys", written, "-batch", RECORDS_PER_WRITE, "-workers=1", "fill"]
        turns = Turns(clusters, lambda cluster: record_load(topic, cluster, *fill), rounds)
        yield row(f"`Write` of {RECORDS_PER_WRITE} records to {WRITE_PARTITIONS} partitions", *turns.with_ratios(*FIGURES[:2]), "", "")
    for name, records, is_new in REPLAYS:
        turns = replays(servers, clusters, rounds, written if lengths.is_short else records, is_new)
        yield row(name, *turns.with_ratios(*FIGURES[:2]), "", "")
    yield row("full batches with TLS", *with_tls(servers, rounds, min(TLS_RECORDS, written)).with_ratios(*FIGURES[:2]), "", "")
    yield ""
    yield from neighbours(clusters, other, rounds, seconds)


def replays(servers: Servers, clusters: Sequence[Cluster], rounds: int, records: int, has_new_leader: bool) -> Turns:
    """Each turn reads a partition that has just been written."""
    def load(cluster: Cluster) -> str:
        with topic_in([cluster], 1) as topic:
            kafka_load(topic, cluster, "-content=random", "-fill", records)
            if has_new_leader:
                leader = json.loads(servers.command_line(cluster, "partition", "describe", f"{topic}-0", "--output=json"))["leader_node_id"]
                servers.command_line(cluster, "partition", "transfer", f"{topic}-0", "--to", leader % len(cluster.pids) + 1)
            began, before = time.monotonic(), cluster.cpu_seconds()
            kafka_load(topic, cluster, "-read", records)
            rate, cpu_seconds = records / (time.monotonic() - began), cluster.cpu_seconds() - before
        return json.dumps({"records": records, "rate": rate, "cpu_us": 1e6 * cpu_seconds / records})

    return Turns(clusters, load, rounds)


def with_tls(servers: Servers, rounds: int, records: int) -> Turns:
    clusters = [servers.highwater(3, tls=True, binary=binary) for binary in [None, servers.baseline]]
    for cluster in clusters:
        cluster.create_topic("batches", 1)
    return Turns(clusters, lambda cluster: client_load(servers, "batches", cluster, "--size=1024", "batches", records), rounds)
