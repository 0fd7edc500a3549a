"""Whether latency, memory and disk use stay level under a long and constant load, while retention deletes segments."""

from __future__ import annotations

import math
import time
from collections.abc import Iterator, Sequence
from statistics import mean

from .constant_load import SHORT_RATE, ConstantLoad, rate_at
from .lengths import Lengths
from .limited_disks import DELAY_MS, DIGITS, LIMITS, LimitedCluster, highwater_clusters, skipped_without_disks
from .loop_disks import limited
from .measurement import heading, kafka_load, rounded, row
from .servers import Servers

TOPIC, PARTITIONS, SHARE_OF_DISK = "steady", 12, 0.7
# A partition gets 83 MiB in a minute, so deletion starts in the second one. The disks are in memory, and must stay small.
RETENTION = ["retention.bytes=67108864", "segment.bytes=33554432"]
# Frequent samples show the peaks between two deletions.
SAMPLES_PER_MINUTE = 12
SHORT_MINUTES, SHORT_MINUTE_SECONDS = 2, 1
# The summary compares the last minute with the one that ends the first sixth of the run: the tenth of 60.
REFERENCE_DIVISOR = 6
COLUMNS = {
    "rate": "records/s", "read_rate": "read/s", "p50_ms": "median, ms", "p99_ms": "99th percentile, ms", "max_ms": "slowest, ms",
    "memory": "private memory of three nodes, MiB", "disk": "fullest disk, MiB",
}


@skipped_without_disks
def steady(servers: Servers, lengths: Lengths) -> Iterator[str]:
    full = (lengths.minutes, 60, rate_at(SHARE_OF_DISK))
    count, seconds, rate = (SHORT_MINUTES, SHORT_MINUTE_SECONDS, SHORT_RATE) if lengths.is_short else full
    with highwater_clusters(servers, DELAY_MS, lengths, with_baseline=False) as [system]:
        kafka_load(TOPIC, system.cluster, "-create", "-partitions", PARTITIONS)
        for setting in RETENTION:
            kafka_load(TOPIC, system.cluster, "-set", setting)
        yield f"{rate:,} records/s are due. Latencies end with the acknowledgement.\n"
        yield heading("minute", *COLUMNS.values())
        minutes = []
        with limited(system.disks, LIMITS):
            load = ConstantLoad(servers, system.cluster, TOPIC, rate)
            began = time.monotonic()
            for number in range(count):
                usage = watch(servers, system, began + number * seconds, seconds)
                minutes.append(load.end_window() | usage)
                yield row(number + 1, *cells(minutes[-1]))
    yield from summary(minutes)


def watch(servers: Servers, system: LimitedCluster, began: float, seconds: int) -> dict[str, float]:
    """Waits until a minute ends. Returns its mean memory and its highest disk use."""
    memory, disk_bytes = [], []
    for sample in range(1, SAMPLES_PER_MINUTE + 1):
        # The images would otherwise keep the blocks of deleted segments, and fill the machine's memory.
        for disk in system.disks:
            disk.trim_without_sync()
        time.sleep(max(began + seconds * sample / SAMPLES_PER_MINUTE - time.monotonic(), 0))
        servers.check()
        memory.append(system.cluster.private_mebibytes())
        disk_bytes += [disk.bytes_used() for disk in system.disks]
    return {"memory": mean(memory), "disk": max(disk_bytes) / (1 << 20)}


def summary(minutes: Sequence[dict[str, float]]) -> Iterator[str]:
    number = math.ceil(len(minutes) / REFERENCE_DIVISOR)
    early, last = minutes[number - 1], minutes[-1]
    yield ""
    yield heading("minute", *COLUMNS.values())
    yield row(number, *cells(early))
    yield row(len(minutes), *cells(last))
    yield row(f"{len(minutes)} to {number}", *(f"{last[name] / early[name]:.2f}x" if early[name] else "" for name in COLUMNS))


def cells(minute: dict[str, float]) -> list[str]:
    return [rounded(minute[name], DIGITS) for name in COLUMNS]
