"""Backup and tiered storage, with MinIO on this machine. Its CPU time is not counted."""

import functools
import itertools
import json
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from statistics import median

from backup.bucket_clusters import KEYS, Minio, BucketCluster
from harness import Unavailable, wait_for

from .measurement import Turns, heading, kafka_load, rounded, row, spread
from .servers import Cluster, Servers

TIERED = "--config remote.storage.enable=true --config local.retention.bytes="
RECORDS_PER_GIB = 1 << 20
LARGE_GIB = 10
IDLE_PARTITIONS, IDLE_SECONDS = 1000, 20

Start = Callable[[int, bool], BucketCluster]


def bucket(servers: Servers, rounds: int) -> Iterator[str]:
    if not shutil.which("minio"):
        raise Unavailable("minio is not installed")
    yield heading("figure", "Highwater", "compared to", "ratio")
    for rows in [producing, cold_records, idle]:
        with new_bucket(servers) as (minio, start):
            yield from rows(minio, start, rounds)


@contextmanager
def new_bucket(servers: Servers) -> Iterator[tuple[Minio, Start]]:
    folder, numbers = servers.folder / "bucket", itertools.count()
    with ExitStack() as cleanup:
        minio = Minio(folder)
        cleanup.callback(minio.stop)

        def start(count: int, has_bucket: bool) -> BucketCluster:
            urls = [minio.url * has_bucket] * count
            nodes = BucketCluster(folder / str(next(numbers)), urls, binary=servers.programs / "highwater")
            cleanup.callback(nodes.destroy)
            return cleanup.enter_context(nodes)

        yield minio, start
    shutil.rmtree(folder)


def producing(_: Minio, start: Start, rounds: int) -> Iterator[str]:
    """Each turn with the bucket ends with a restore point, so that all its records are uploaded."""
    tiered, plain = start(3, True), start(3, False)
    tiered.run("cluster set backup.enable=true")
    tiered.run(f"topic create load --partitions 6 {TIERED}128MiB")
    # Both clusters keep as much on their disks. Otherwise, only one would pay for filling new page cache.
    plain.run("topic create load --partitions 6 --config retention.bytes=128MiB --config segment.bytes=128MiB")

    def load(cluster: Cluster) -> str:
        kafka_load("load", cluster, "-fill", RECORDS_PER_GIB)
        if cluster == measured(tiered):
            tiered.run("backup create")
        return json.dumps({"records": RECORDS_PER_GIB})

    # Single turns vary by a factor of two.
    turns = Turns([measured(tiered), measured(plain)], load, 3 * rounds)
    yield row("CPU time per record, with tiering and backup", f"{turns.ours('cpu_us')} µs", "without", turns.ratio("cpu_us"))


def cold_records(minio: Minio, start: Start, rounds: int) -> Iterator[str]:
    """One node fills the bucket. Three others are restored from it, and then one of those gets an empty disk."""
    source = start(1, True)
    source.run("cluster set backup.enable=true")
    source.run(f"topic create load {TIERED}0")

    def fill(gibibytes: int) -> str:
        kafka_load("load", measured(source), "-fill", gibibytes * RECORDS_PER_GIB)
        point = source.json("backup create")["point"]
        wait_for("all records are cold", lambda: not source.local_bytes())
        return f"--from {point['cluster_id']} --point {point['number']}"

    small = fill(1)
    # A turn takes only a second, so single ones vary a lot.
    yield from reading(minio, source, 5 * rounds)
    large = fill(LARGE_GIB - 1)
    source.destroy()

    def restored(point: str) -> list[float]:
        nodes = start(3, True)
        first_read = timed(lambda: [nodes.run(f"backup restore --yes {point}"), nodes.run("consume load --from earliest -n 1")])
        seconds = [first_read, timed(lambda: nodes.replace(3))]
        nodes.destroy()
        return seconds

    pairs = [(restored(large), restored(small)) for _ in range(rounds)]
    for place, what in enumerate(["restore and first read", "replacing a node"]):
        ours, ratios = median(pair[0][place] for pair in pairs), [one[place] / other[place] for one, other in pairs]
        yield row(f"{what}, with {LARGE_GIB} GiB", f"{rounded(ours)} s", "1 GiB", spread(ratios))


def reading(minio: Minio, nodes: BucketCluster, rounds: int) -> Iterator[str]:
    urls = [f"http://127.0.0.1:{minio.port}/{file.relative_to(minio.root.parent)}" for file in minio.objects("*.records")]
    signed = ["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", ":".join(KEYS.values()), "-Hx-amz-content-sha256:UNSIGNED-PAYLOAD"]

    def download() -> None:
        subprocess.run(["curl", "-fsS", "--noproxy", "*", *signed, *urls], stdout=subprocess.DEVNULL, check=True)

    for what, option in [("fetching cold batches", "-fetch"), ("also decoding them, with franz-go", "-read")]:
        read = functools.partial(kafka_load, "load", measured(nodes), option, RECORDS_PER_GIB)
        pairs = [(timed(read), timed(download)) for _ in range(1 + rounds)][1:]
        rate = rounded(1024 / median(ours for ours, _ in pairs))
        yield row(what, f"{rate} MiB/s", "downloading their objects", spread([theirs / ours for ours, theirs in pairs]))


def idle(minio: Minio, start: Start, rounds: int) -> Iterator[str]:
    both = [start(3, True), start(3, False)]
    for nodes in both:
        nodes.run(f"topic create load --partitions {IDLE_PARTITIONS}")
        kafka_load("load", measured(nodes), "-fill", 20 * IDLE_PARTITIONS)
    both[0].run("cluster set backup.enable=true")
    both[0].run("backup create")
    objects = minio.objects("*.tail") + minio.objects("*.pack")

    def cpu_seconds(work: Callable[[], object]) -> list[float]:
        before = [measured(nodes).cpu_seconds() for nodes in both]
        work()
        return [measured(nodes).cpu_seconds() - earlier for nodes, earlier in zip(both, before)]

    pairs = [cpu_seconds(lambda: time.sleep(IDLE_SECONDS)) for _ in range(rounds)]
    share = median(ours for ours, _ in pairs) / IDLE_SECONDS
    yield row(f"{IDLE_PARTITIONS:,} idle partitions, between points", f"{share:.1%} of a core", "without", spread([a / b for a, b in pairs]))
    ours, theirs = cpu_seconds(lambda: [both[0].run("backup create") for _ in range(rounds)])
    uploads = len(minio.objects("*.tail") + minio.objects("*.pack") + minio.objects("*.records")) - len(objects)
    yield row("one of their points", f"{rounded(1000 * (ours - theirs) / rounds)} ms of CPU time, {uploads} other uploads", "", "")


def measured(nodes: BucketCluster) -> Cluster:
    return Cluster(nodes.pids(), nodes.ports)


def timed(work: Callable[[], object]) -> float:
    began = time.monotonic()
    work()
    return time.monotonic() - began
