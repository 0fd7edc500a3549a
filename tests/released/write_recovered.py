"""The part of `write-data` that records a node which has been through both kinds of recovery."""

import shutil
import subprocess
from pathlib import Path

from harness import Cluster, Settings, wait_for
from node_calls import create, produce, save_topic


def write_recovered(folder: Path, binary: Path, settings: Settings) -> None:
    """`pair` continues from its survivor on node 1. Later, that node continues as the whole cluster."""
    (folder / "expected").mkdir(parents=True)
    with Cluster(folder, 3, settings, binary=binary) as cluster:
        cluster.run("cluster set balance.enable=false")
        create(cluster, "pair", 1)
        cluster.run("reassign plan --assign pair-0=1,2 --file", folder / "plan.json")
        cluster.run("reassign apply", folder / "plan.json")
        wait_for("the replicas are placed", lambda: not cluster.json("reassign status"))
        produce(cluster, "pair", ["before the loss"])

        cluster.kill_node(2)
        shutil.rmtree(cluster.data(2))
        wait_for("the disk is given up", lambda: cluster.attempt("node replace 2 --yes").returncode == 0)
        cluster.start_node(2)
        cluster.wait_until_healthy()
        assert "a partition continues from this replica" in cluster.log(1)
        produce(cluster, "pair", ["after the loss"])
        save_topic(cluster, "pair", folder / "expected")
        cluster.stop()
        subprocess.run([binary, "recover", "--unsafe", "--yes", "--data", cluster.data(1)], check=True, capture_output=True)
        cluster.data(1).rename(folder / "data")
