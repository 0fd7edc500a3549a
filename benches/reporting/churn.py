"""Whether a node levels off while topics, groups, queues, producers and connections come and go for half an hour."""

import os
import time
from collections.abc import Iterator
from dataclasses import replace

from .lengths import Lengths
from .measurement import heading, idle_state, kafka_load, rounded, row
from .servers import Servers

ROWS, ROUNDS_PER_ROW = 10, 180
# Half an hour must be long against all that the cluster keeps on purpose.
RETENTION = ["retention.bytes=8388608", "segment.bytes=8388608"]
UNDELETE = "topic.undelete.ms=30000"


def churn(servers: Servers, lengths: Lengths) -> Iterator[str]:
    rows, rounds = (1, 2) if lengths.is_short else (ROWS, ROUNDS_PER_ROW)
    cluster = servers.highwater_services(3)
    assert cluster.nodes
    servers.command_line(cluster, "cluster", "set", UNDELETE)
    kafka_load("idle", cluster, "-create", "-partitions=1")
    for setting in RETENTION:
        kafka_load("idle", cluster, "-set", setting)
    yield "Node 1 runs throughout. Node 3 is killed after each row.\n"
    yield heading("minute", "private memory of node 1, MiB", "its descriptors", "its checkpoint, kB", "its files", "start of node 3, s")
    first, data, began = replace(cluster, pids=cluster.pids[:1]), cluster.nodes.data(1), time.monotonic()
    for _ in range(rows):
        idle_state(cluster, "churn", rounds)
        checkpoint = max(file.stat().st_size for file in (data / "checkpoint").iterdir())
        yield row(
            round((time.monotonic() - began) / 60), round(first.private_mebibytes()), len(os.listdir(f"/proc/{first.pids[0]}/fd")),
            rounded(checkpoint / 1000), sum(len(files) for _, _, files in os.walk(data)), rounded(servers.crash(cluster, 3)),
        )
        cluster.nodes.wait_until_healthy()
