"""What one workload feels of another on the same nodes: a small topic beside a bulk producer, and a backlog's reader."""

import json
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor

from .measurement import Turns, heading, kafka_load, row, topic_in
from .servers import Cluster

SMALL_LOAD = ["-rate=200", "-size=100", "-linger=0"]
SMALL_PARTITIONS, BULK_PARTITIONS = 3, [1, 12, 48]
# The bulk producer has filled its queues by then, and outlasts the measurement by as much.
HEAD_START_SECONDS = 1.5
BACKLOG_PARTITIONS, LIVE_RATE = 12, 10_000


def small_beside_bulk(clusters: Sequence[Cluster], rounds: int, bulk_partitions: int, seconds: float) -> Turns:
    """The latencies are those of the small topic, and the rate is that of the bulk producer."""
    def load(cluster: Cluster) -> str:
        with ThreadPoolExecutor() as pool:
            bulk_figures = pool.submit(kafka_load, bulk, cluster, "-content=random", f"-for={seconds + 2 * HEAD_START_SECONDS}s")
            time.sleep(HEAD_START_SECONDS)
            figures = json.loads(kafka_load(small, cluster, *SMALL_LOAD, f"-for={seconds}s"))
            return json.dumps(figures | {"rate": json.loads(bulk_figures.result())["rate"]})

    with topic_in(clusters, SMALL_PARTITIONS) as small, topic_in(clusters, bulk_partitions) as bulk:
        return Turns(clusters, load, rounds)


def neighbours(clusters: Sequence[Cluster], other: str, rounds: int, seconds: float) -> Iterator[str]:
    yield heading("a small topic beside", "median, ms", f"to {other}", "99th percentile, ms", f"to {other}", "bulk records/s", f"to {other}")
    for partitions in BULK_PARTITIONS:
        turns = small_beside_bulk(clusters, rounds, partitions, seconds)
        yield row(f"{partitions} busy partition{'s' * (partitions > 1)}", *turns.with_ratios("p50_ms", "p99_ms", "rate"))


def draining_backlog(clusters: Sequence[Cluster], other: str, rounds: int, records: int, seconds: float) -> Iterator[str]:
    """The latencies are those of the live records, and the rate is that of the group that catches up."""
    def load(cluster: Cluster) -> str:
        with ThreadPoolExecutor() as pool:
            live = pool.submit(kafka_load, topic, cluster, "-rate", LIVE_RATE, f"-for={seconds}s")
            began, read = time.monotonic(), 0
            while not live.done():
                kafka_load(topic, cluster, "-read", records, "-in-group")
                read += records
            return json.dumps(json.loads(live.result()) | {"rate": read / (time.monotonic() - began)})

    yield heading("backlog", "read records/s", f"to {other}", "live median, ms", f"to {other}", "99th percentile, ms", f"to {other}")
    with topic_in(clusters, BACKLOG_PARTITIONS) as topic:
        for cluster in clusters:
            kafka_load(topic, cluster, "-fill", records)
        yield row(f"{records:,} records", *Turns(clusters, load, rounds).with_ratios("rate", "p50_ms", "p99_ms"))
