"""Three nodes as in a cloud: each has a slow disk of its own, and the others are a millisecond away."""

import functools
import json
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from statistics import mean, median
from typing import TypeVar

from harness import skipped

from .lengths import Lengths
from .loop_disks import DiskLimits, DisksUnavailable, LoopDisk, limited, loop_disks, signals_deferred
from .measurement import Turns, heading, kafka_load, rounded, row, spread, wait_until_quiet
from .servers import Cluster, Servers, Zones

NODES, DELAY_MS, VALUE_BYTES = 3, 1, 1024
PARTITIONS = [12, 150]
# So slow that the disks set the rate, even if all nodes and the client share two cores.
LIMITS = DiskLimits(bytes_per_second=25_000_000, writes_per_second=3000, dirty_seconds=2)
# Highwater's journal would compress other values.
VALUES = ["-content=random", f"-size={VALUE_BYTES}"]
JSON = ["-content=json", f"-size={VALUE_BYTES}"]
# The JVM compiles, and Highwater's journal creates its files. The fixed rate bounds the memory that the disks take.
WARM_UP = ["-rate=20000", "-for=30s"]
SHORT_WARM_UP = ["-rate=2000", "-for=1s"]
WARM_UP_TOPIC = "warm-up"
# The lead-in fills the producer's backlog and the allowance of dirty pages.
MEASURED = ["-for=30s", "-lead-in=5s"]
# The disks are steadier than the CPUs, so a third digit means something.
DIGITS = 3

Options = TypeVar("Options")


@dataclass(frozen=True)
class LimitedCluster:
    """A cluster, and the disk of each of its nodes."""

    name: str
    cluster: Cluster
    disks: Sequence[LoopDisk]

    def warm_up(self, load: Sequence[str] = WARM_UP) -> None:
        kafka_load(WARM_UP_TOPIC, self.cluster, "-create", "-partitions", PARTITIONS[0])
        kafka_load(WARM_UP_TOPIC, self.cluster, *VALUES, *load)

    def discard(self, topic: str) -> None:
        """Frees a topic's space at once. Highwater keeps a deleted topic for a while."""
        kafka_load(topic, self.cluster, "-delete" if self.name == "Kafka" else "-set=retention.ms=1")

    def trim(self) -> None:
        for disk in self.disks:
            disk.trim()


def skipped_without_disks(table: Callable[[Servers, Options], Iterator[str]]) -> Callable[[Servers, Options], Iterator[str]]:
    def lines(servers: Servers, options: Options) -> Iterator[str]:
        try:
            yield from table(servers, options)
        except DisksUnavailable as reason:
            yield skipped(table.__name__, reason)

    return lines


@contextmanager
def limited_clusters(servers: Servers, names: Sequence[str], delay_ms: int) -> Iterator[list[LimitedCluster]]:
    """Starts a cluster for each of the names "Highwater", "Kafka" and "baseline". Their disks have no limits yet."""
    def start(name: str, own: Sequence[LoopDisk]) -> LimitedCluster:
        zones = Zones([disk.folder for disk in own], delay_ms)
        if name == "Kafka":
            return LimitedCluster(name, servers.kafka(NODES, zones), own)
        binary = servers.baseline if name == "baseline" else None
        return LimitedCluster(name, servers.highwater_services(NODES, binary=binary, zones=zones), own)

    with loop_disks(servers.folder / "disks", NODES * len(names)) as disks:
        try:
            yield [start(name, disks[place * NODES:][:NODES]) for place, name in enumerate(names)]
        finally:
            # A server that outlived a second Ctrl-C would keep its loop device.
            with signals_deferred():
                servers.stop()


@contextmanager
def highwater_clusters(
    servers: Servers, delay_ms: int, lengths: Lengths, with_baseline: bool = True, keeps_records: bool = False,
) -> Iterator[list[LimitedCluster]]:
    """Starts Highwater and its baseline, if there is one, and warms them up."""
    names = ["Highwater", "baseline"] if with_baseline and servers.baseline else ["Highwater"]
    with limited_clusters(servers, names, delay_ms) as systems:
        for system in systems:
            system.warm_up(SHORT_WARM_UP if lengths.is_short else WARM_UP)
            if not keeps_records:
                system.discard(WARM_UP_TOPIC)
            system.trim()
        yield systems


@skipped_without_disks
def limited_disks(servers: Servers, rounds: int) -> Iterator[str]:
    others = ["to Kafka", "to the baseline"] if servers.baseline else ["to Kafka"]
    with limited_clusters(servers, ["Highwater", "Kafka", "baseline"][:1 + len(others)], DELAY_MS) as started:
        systems = Systems(started)
        systems.warm_up()
        disk_figures = ["bytes written per byte of values", "use of the disks, %"]
        yield heading("partitions", "records/s", *others, "99th percentile, ms", *others, *disk_figures)
        for partitions in PARTITIONS:
            turns = Turns(systems.clusters, functools.partial(systems.turn, partitions), rounds, warm_ups=0)
            figures = [turns.ours("rate", DIGITS), *turns.ratios("rate"), turns.ours("p99_ms"), *turns.ratios("p99_ms")]
            use = f"{turns.ours('least_use')} - {turns.ours('most_use')}"
            yield row(partitions, *figures, turns.ours("written_per_byte", DIGITS), use)


@skipped_without_disks
def compressed(servers: Servers, rounds: int) -> Iterator[str]:
    """The producer does not compress its JSON. Highwater's topic does, and Kafka's does only in the last turn."""
    with limited_clusters(servers, ["Highwater", "Kafka"], DELAY_MS) as started:
        systems = Systems(started)
        systems.warm_up()
        highwater, kafka = systems.clusters
        turns = [(highwater, "zstd"), (kafka, "producer"), (kafka, "zstd")]
        rates = [
            [json.loads(systems.turn(PARTITIONS[0], cluster, JSON, codec))["rate"] for cluster, codec in turns]
            for _ in range(rounds)
        ]
    yield heading("values", "records/s with zstd", "to Kafka's defaults", "to Kafka with zstd")
    ratios = (spread([rate[0] / rate[other] for rate in rates]) for other in [1, 2])
    yield row("1 KiB of JSON", rounded(median(rate[0] for rate in rates), DIGITS), *ratios)


class Systems:
    """The clusters of Highwater, Kafka and the baseline, in this order. Each has its own disks."""

    def __init__(self, systems: Sequence[LimitedCluster]) -> None:
        self._systems = systems
        self.clusters = [system.cluster for system in systems]

    def warm_up(self) -> None:
        for system in self._systems:
            self._trim()
            system.warm_up()
            system.discard(WARM_UP_TOPIC)

    def turn(self, partitions: int, cluster: Cluster, values: Sequence[str] = VALUES, codec: str = "producer") -> str:
        """Loads a new topic while the cluster's disks are limited. Adds the disks' figures to the results of kafka-load."""
        system = self._systems[self.clusters.index(cluster)]
        topic = f"limited-{time.monotonic_ns()}"
        kafka_load(topic, cluster, "-create", "-partitions", partitions)
        kafka_load(topic, cluster, f"-set=compression.type={codec}")
        wait_until_quiet([cluster])
        self._trim()
        before = [disk.bytes_written() for disk in system.disks]
        with limited(system.disks, LIMITS):
            began = time.monotonic()
            figures = json.loads(kafka_load(topic, cluster, *values, *MEASURED))
            allowed = (time.monotonic() - began) * LIMITS.bytes_per_second
            use = [100 * (disk.bytes_written_without_sync() - then) / allowed for disk, then in zip(system.disks, before)]
        # A follower that has fallen behind still has records to write.
        wait_until_quiet([cluster])
        written = mean(disk.bytes_written() for disk in system.disks) - mean(before)
        system.discard(topic)
        per_byte = written / (figures["records"] * VALUE_BYTES)
        return json.dumps(figures | {"written_per_byte": per_byte, "least_use": min(use), "most_use": max(use)})

    def _trim(self) -> None:
        for system in self._systems:
            system.trim()
