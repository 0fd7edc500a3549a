"""`highwater kafka move` beside MirrorMaker 2. In each turn, one of them copies a topic of Kafka to new nodes."""

import itertools
import os
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from statistics import median

from backup.bucket_clusters import KEYS, BucketCluster, Directory, Minio
from harness import Failure, Program, inherited_environment, skipped, wait_for

from .lengths import Lengths
from .measurement import heading, kafka_load, order_of_turns, rounded, row, spread, wait_until_quiet
from .servers import Cluster, Servers, write_settings
from .tools import mirror_maker_java

PARTITIONS, RECORDS_PER_MIB, SMALL_MIB, GROWTH = 12, 1024, 400, 10
# The default of Kafka's own producer.
BATCH_BYTES = 16 << 10
# What the clients write between the last pass and their stop.
LAST_TRAFFIC = ["-rate=2000", "-for=5s"]
COPY_SECONDS_MAX = 900
WITH_CRC = {"AWS_CHECKSUM_ALGORITHM": "crc64nvme", "AWS_UNSIGNED_PAYLOAD": "true"}


@dataclass(frozen=True)
class Figures:
    mebibytes_per_second: float
    memory_mebibytes: float
    pause_seconds: float


@dataclass(frozen=True)
class Turn:
    """A topic of Kafka, and three empty nodes with a bucket."""

    kafka: Cluster
    topic: str
    nodes: BucketCluster
    bucket_url: str
    bucket_variables: dict[str, str]

    @property
    def highwater(self) -> Cluster:
        return Cluster(self.nodes.pids(), self.nodes.ports)

    def records(self, cluster: Cluster) -> int:
        return int(kafka_load(self.topic, cluster, "-count"))

    def pause(self, switch: Callable[[int], object]) -> float:
        """Returns the seconds from the clients' stop until they have written and read again. `switch` gets Kafka's count."""
        kafka_load(self.topic, self.kafka, *LAST_TRAFFIC)
        began, records = time.monotonic(), self.records(self.kafka)
        switch(records)
        if (copied := self.records(self.highwater)) != records:
            raise Failure(f"Kafka has {records} records, and Highwater {copied}")
        kafka_load(self.topic, self.highwater, "-fill", 10 * PARTITIONS)
        kafka_load(self.topic, self.highwater, "-read=1")
        return time.monotonic() - began


def move(servers: Servers, lengths: Lengths) -> Iterator[str]:
    if missing := [tool for tool in ["java", "mvn"] if not shutil.which(tool)]:
        yield skipped("move", f"{missing[0]} is not installed")
        return
    small_mib, rounds = (1, 1) if lengths.is_short else (SMALL_MIB, lengths.rounds)
    kafka, numbers = servers.kafka(1), itertools.count(1)
    for topic, mebibytes in [("small", small_mib), ("large", GROWTH * small_mib)]:
        kafka_load(topic, kafka, "-create", "-partitions", PARTITIONS)
        kafka_load(topic, kafka, "-fill", mebibytes * RECORDS_PER_MIB, "-batch", BATCH_BYTES)

    def measure(copy: Callable[[Turn], Figures], topic: str, bucket: type[Directory], variables: dict[str, str]) -> Figures:
        with new_turn(servers, next(numbers), kafka, topic, bucket, variables) as turn:
            return copy(turn)

    buckets: dict[str, tuple[type[Directory], dict[str, str]]] = {"a directory": (Directory, {})}
    if shutil.which("minio"):
        buckets |= {"MinIO": (Minio, {}), "MinIO, with CRC-64": (Minio, WITH_CRC)}
    turns = [partial(measure, mirror, "large", Directory, {})]
    turns += [partial(measure, run_mover, topic, *bucket) for bucket in buckets.values() for topic in ["small", "large"]]
    results: list[list[Figures]] = [[] for _ in turns]
    for number in range(rounds):
        for place in order_of_turns(len(turns), number):
            results[place].append(turns[place]())
    yield heading("figure", "through", f"{GROWTH * small_mib:,} MiB", f"to {small_mib} MiB", "MirrorMaker", "to MirrorMaker")
    for name, figure, unit in [
        ("rate of the first pass", "mebibytes_per_second", "MiB/s"),
        ("peak memory", "memory_mebibytes", "MiB"),
        ("the clients' pause", "pause_seconds", "s"),
    ]:
        theirs, *ours = ([getattr(figures, figure) for figures in result] for result in results)
        for bucket, small, large in zip(buckets, ours[::2], ours[1::2]):
            to_small, to_theirs = (spread([own / other for own, other in zip(large, others)]) for others in [small, theirs])
            yield row(name, bucket, f"{rounded(median(large))} {unit}", to_small, f"{rounded(median(theirs))} {unit}", to_theirs)


@contextmanager
def new_turn(
    servers: Servers, number: int, kafka: Cluster, topic: str, kind: type[Directory], variables: dict[str, str],
) -> Iterator[Turn]:
    folder = servers.folder / f"turn-{number}"
    with ExitStack() as cleanup:
        bucket = kind(folder)
        cleanup.callback(shutil.rmtree, folder / "store")
        cleanup.callback(bucket.stop)
        nodes = BucketCluster(folder, [bucket.url] * 3, variables, binary=servers.programs / "highwater")
        cleanup.callback(nodes.destroy)
        turn = Turn(kafka, topic, cleanup.enter_context(nodes), bucket.url, variables)
        # What the previous turn has left in the page cache would slow down this one.
        os.sync()
        wait_until_quiet([kafka, turn.highwater])
        yield turn


def run_mover(turn: Turn) -> Figures:
    """The rate includes the command's start."""
    def step(*options: str) -> float:
        """Returns the command's peak memory."""
        source = ["--from", turn.kafka.addresses("kafka"), "--bucket", turn.bucket_url, "--topics", turn.topic]
        command = turn.nodes.command("kafka move", *source, *options)
        with subprocess.Popen(command, stdout=subprocess.DEVNULL, env=inherited_environment() | KEYS | turn.bucket_variables) as mover:
            _, status, usage = os.wait4(mover.pid, 0)
        if status != 0:
            raise Failure(f"{' '.join(command)} ended with status {os.waitstatus_to_exitcode(status)}")
        return usage.ru_maxrss / 1024

    records, began = turn.records(turn.kafka), time.monotonic()
    memory = step()
    rate = records / RECORDS_PER_MIB / (time.monotonic() - began)
    return Figures(rate, memory, turn.pause(lambda _: step("--finish")))


def mirror(turn: Turn) -> Figures:
    """The rate leaves out the JVM's start. The switch is the manual's, without any wait for the groups' offsets."""
    folder, highwater = turn.nodes.folder, turn.highwater.addresses("kafka")
    settings = write_settings(folder / "mm2.properties", {
        "clusters": "kafka, highwater",
        "kafka.bootstrap.servers": turn.kafka.addresses("kafka"),
        "highwater.bootstrap.servers": highwater,
        "kafka->highwater.enabled": "true",
        "topics": turn.topic,
        # One copy, like the bucket's. Two more would take CPU time from MirrorMaker.
        "replication.factor": 1,
        "offset-syncs.topic.replication.factor": 1,
        "replication.policy.class": "org.apache.kafka.connect.mirror.IdentityReplicationPolicy",
        "sync.group.offsets.enabled": "true",
        "emit.heartbeats.enabled": "false",
        "kafka.consumer.isolation.level": "read_committed",
        "sync.topic.acls.enabled": "false",
    })
    # The heap is that of connect-mirror-maker.sh.
    command = [*mirror_maker_java(), "-Xms256M", "-Xmx2G", "org.apache.kafka.connect.mirror.MirrorMaker", settings]
    program = Program("mirror-maker", command, folder)

    def wait_for_records(count: int, poll_seconds: float) -> int:
        def arrived() -> int | None:
            return copied if (copied := turn.records(turn.highwater)) >= count else None

        return wait_for(f"{count} records have arrived", arrived, COPY_SECONDS_MAX, watching=program, poll_seconds=poll_seconds)

    def switch(records: int) -> None:
        wait_for_records(records, 0.05)
        program.kill()
        reset = ["--bootstrap-server", highwater, "--group=billing", "--topic", turn.topic, "--reset-offsets", "--to-latest", "--execute"]
        Program("reset", [*mirror_maker_java(), "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand", *reset], folder).finish()

    try:
        records, early = turn.records(turn.kafka), wait_for_records(1, 0.25)
        began = time.monotonic()
        rate = max(wait_for_records(records, 0.5) - early, 1) / RECORDS_PER_MIB / (time.monotonic() - began)
        peak_kibibytes = int(Path(f"/proc/{program.pid}/status").read_text().split("VmHWM:")[1].split()[0])
        return Figures(rate, peak_kibibytes / 1024, turn.pause(switch))
    finally:
        program.kill()
