"""Raising a retention is the first thing that an operator does in a long outage."""

import time

from harness import Cluster, wait_for

from backup.clients import read, values, write

RETENTION_SECONDS = 4


def test_a_node_that_returns_does_not_apply_the_retention_from_before_its_outage(tmp_path):
    with Cluster(tmp_path, 3, {"maintenance.interval": "10ms"}) as nodes:
        nodes.run("topic create clicks --partitions 1 --replication-factor 1 --config segment.bytes=64KiB --config retention.bytes=-1")
        holder = nodes.json("partition describe clicks-0")["leader_node_id"]
        for first in range(0, 2000, 250):
            write(nodes, "clicks", values(first, first + 250))
        nodes.run(f"topic alter clicks --set retention.ms={RETENTION_SECONDS * 1000}")
        written_at = time.time()
        nodes.stop_node(holder)
        nodes.run("topic alter clicks --set retention.ms=-1")
        wait_for("the records would have expired", lambda: time.time() > written_at + RETENTION_SECONDS)
        nodes.start_node(holder)
        nodes.wait_until_healthy()
        assert read(nodes, "clicks") == values(0, 2000)
