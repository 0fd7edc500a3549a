"""The main paths beside an earlier build. Without `--baseline`, a build meets itself, which shows the noise."""

from __future__ import annotations

import functools
from collections.abc import Iterator

from .lengths import Lengths
from .measurement import Turns, heading, kafka_load, record_load, row, topic_in
from .servers import Servers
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
    yield ""
    yield from neighbours(clusters, other, rounds, seconds)
