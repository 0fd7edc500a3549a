"""The memory and CPU time of idle partitions, when they are new and after many small batches."""

import time
from collections.abc import Iterator

from .lengths import Lengths
from .measurement import builds, client_load, heading, rounded, row
from .servers import Cluster, Servers

TOPIC, NODES = "idle", 3
PARTITIONS, BATCHES, REST_SECONDS, IDLE_SECONDS = 1000, 5000, 15, 20


def idle_partitions(servers: Servers, lengths: Lengths) -> Iterator[str]:
    partitions, batches = (10, 2) if lengths.is_short else (PARTITIONS, BATCHES)
    yield heading("build", "partitions", "a node's private memory", "more for each partition", "a node's CPU time")
    for name, binary in builds(servers).items():
        cluster = servers.highwater_services(NODES, binary=binary)
        empty_mebibytes = cluster.private_mebibytes()

        def idle_row(state: str, count: int) -> str:
            cores = idle_cores(cluster, lengths) / NODES
            mebibytes = cluster.private_mebibytes()
            each = f"{rounded((mebibytes - empty_mebibytes) * 1024 / NODES / count)} KiB" if count else ""
            return row(name, state, f"{rounded(mebibytes / NODES)} MiB", each, f"{cores:.1%} of a core")

        yield idle_row("none", 0)
        # This durability speeds up the writes, and does not change what an idle partition costs.
        cluster.create_topic(TOPIC, partitions, "memory")
        yield idle_row(f"{partitions:,} new ones", partitions)
        client_load(servers, TOPIC, cluster, "--size=1", "small-batches", batches)
        yield idle_row(f"after {batches:,} batches each", partitions)
        servers.stop()


def idle_cores(cluster: Cluster, lengths: Lengths) -> float:
    rest_seconds, seconds = (0.0, 0.2) if lengths.is_short else (REST_SECONDS, IDLE_SECONDS)
    time.sleep(rest_seconds)
    before = cluster.cpu_seconds()
    time.sleep(seconds)
    return (cluster.cpu_seconds() - before) / seconds
