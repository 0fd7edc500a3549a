"""The requests that one restore point costs. Stores charge most for uploads and listings."""

import shutil
import uuid
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager

from backup.bucket_clusters import BucketCluster
from backup.counting_bucket import CountingBucket
from harness import wait_for

from .measurement import heading, row
from .servers import Servers

PARTITIONS = 1000
POINTS_PER_ROUND = 10


def bucket_requests(servers: Servers, rounds: int) -> Iterator[str]:
    points = POINTS_PER_ROUND * rounds
    yield heading("one restore point", "uploads", "listings")
    with backed_up(servers) as (bucket, nodes):
        # Only leaders use the bucket.
        nodes.run(f"topic create load --partitions {PARTITIONS} --replication-factor 1")
        # With this many keys, each partition gets some.
        lines = "".join(f"{key}:value\n" for key in range(20 * PARTITIONS))
        costs = mean_requests(bucket, nodes, points, lambda: nodes.run("produce load -K :", input=lines))
        yield row(f"{PARTITIONS:,} slowly written partitions", *costs)
    for objects in 5_000, 50_000:
        with backed_up(servers) as (bucket, nodes):
            # They look like uploads for a topic that is newer than any point, so they stay.
            folder = f"{nodes.status()['cluster_id']}/{uuid.uuid4()}/0"
            bucket.objects.update({f"{folder}/1.{1 << 60}.{nonce:016x}.records": b"" for nonce in range(objects)})
            yield row(f"{objects:,} objects in the folder", *mean_requests(bucket, nodes, points, lambda: None))


@contextmanager
def backed_up(servers: Servers) -> Iterator[tuple[CountingBucket, BucketCluster]]:
    folder = servers.folder / "bucket-requests"
    with CountingBucket() as bucket, ExitStack() as cleanup:
        cleanup.callback(bucket.shutdown)
        nodes = BucketCluster(folder, [bucket.url] * 3, {"HIGHWATER_MAINTENANCE_INTERVAL": "300ms"}, servers.programs / "highwater")
        cleanup.callback(nodes.destroy)
        cleanup.enter_context(nodes)
        nodes.run("cluster set backup.enable=true backup.retention.ms=0")
        yield bucket, nodes
    shutil.rmtree(folder)


def mean_requests(bucket: CountingBucket, nodes: BucketCluster, points: int, write: Callable[[], object]) -> list[str]:
    def take(count: int) -> None:
        for _ in range(count):
            write()
            nodes.run("backup create")
            wait_for("a point has expired", lambda: sum(key.endswith(".point") for key in bucket.objects.copy()) <= 2)

    # From the third point on, each lets another expire.
    take(3)
    before = bucket.counts()
    take(points)
    return [f"{(bucket.counts() - before)[kind] / points:.1f}" for kind in ["upload", "listing"]]
