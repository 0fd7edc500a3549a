"""Restored records return to the nodes, which then need no bucket."""

import shutil

import pytest
from harness import wait_for

from backup.bucket_clusters import BucketCluster
from backup.clients import channel, read, read_with_kafka, values, write


def wait_until_returned(nodes):
    def has_returned():
        backup = nodes.backup()
        return not backup["returning_replicas"] and not backup["cold_bytes"]

    wait_for("the records have returned", has_returned)


def lead(nodes, topic, node):
    wait_for(f"node {node} leads", lambda: nodes.attempt(f"partition transfer {topic}-0 --to {node}").returncode == 0)


def restore_cold_copy(nodes: BucketCluster) -> None:
    """The records of the topic `copy` begin to return when its tiering is switched off."""
    nodes.run("cluster set backup.enable=true disk.nearly.full.percent=100")
    nodes.run("topic create t")
    write(nodes, "t", values(0, 100))
    nodes.run("backup create")
    nodes.run("topic restore t --as copy --config remote.storage.enable=true")
    nodes.wait_until_healthy()


def test_old_and_new_replicas_serve_a_restored_cluster_without_the_bucket(directory, start):
    source = start(directory.url)
    source.run("cluster set backup.enable=true disk.nearly.full.percent=100")
    source.run("topic create t --config segment.bytes=64KiB")
    write(source, "t", values(0, 1000))
    opened = channel(source)
    opened.queue_declare("jobs", durable=True)
    opened.basic_publish("", "jobs", b"waiting")
    source.run("backup create")
    source.destroy()

    nodes = start(*[directory.url] * 3)
    nodes.run("backup restore --yes")
    write(nodes, "t", values(1000, 1010))
    wait_until_returned(nodes)
    directory.stop()
    nodes.kill()
    nodes.start()
    nodes.replace(3)
    for node in 1, 2, 3:
        lead(nodes, "t", node)
        assert read_with_kafka(nodes, "t") == values(0, 1010)
    opened = channel(nodes)
    wait_for("the message is delivered", lambda: opened.basic_get("jobs")[2] == b"waiting")


def test_a_return_waits_for_the_bucket_and_then_brings_back_no_superseded_value(directory, start):
    nodes = start(directory.url)
    nodes.run("cluster set backup.enable=true disk.nearly.full.percent=100")
    nodes.run("topic create t --config cleanup.policy=compact")
    nodes.run("produce t -K :", input="a:old\nb:kept\n")
    nodes.run("backup create")
    nodes.run("topic restore t --as copy --config remote.storage.enable=true")
    nodes.run("produce copy -K :", input="a:new\n")
    nodes.run("topic compact copy")
    backup = nodes.backup()
    assert backup["cold_bytes"] and not backup["returning_replicas"]

    directory.stop()
    nodes.run("topic alter copy --set remote.storage.enable=false")
    wait_for("the status shows what is left", lambda: nodes.backup()["returning_bytes"])
    assert "back to the nodes" in nodes.attempt("cluster status").stdout
    directory.start()
    wait_until_returned(nodes)
    directory.stop()
    nodes.kill()
    nodes.start()
    assert read(nodes, "copy") == ["kept", "new"]


def test_a_return_waits_for_a_dead_node_which_then_needs_no_bucket(directory, start):
    nodes = start(*[directory.url] * 3)
    restore_cold_copy(nodes)
    nodes.kill_node(3)
    wait_for("tiering is off", lambda: nodes.attempt("topic alter copy --set remote.storage.enable=false").returncode == 0)
    wait_for("the others have their records", lambda: "every node has confirmed" in nodes.attempt("cluster status").stdout)
    write(nodes, "copy", values(100, 110))
    assert nodes.backup()["returning_replicas"]

    nodes.start_node(3)
    nodes.wait_until_healthy()
    wait_until_returned(nodes)
    directory.stop()
    lead(nodes, "copy", 3)
    assert read_with_kafka(nodes, "copy") == values(0, 110)


def test_records_stay_readable_in_the_bucket_until_a_nearly_full_disk_has_room(directory, start, tmp_path):
    disk = shutil.disk_usage(tmp_path)
    if disk.used < 0.21 * (disk.used + disk.free):
        pytest.skip("the disk is too empty for the lowest disk.nearly.full.percent")
    nodes = start(directory.url)
    restore_cold_copy(nodes)
    nodes.run("cluster set disk.nearly.full.percent=20")
    nodes.run("topic alter copy --set remote.storage.enable=false")
    wait_for("the status says why", lambda: any("stay in the bucket" in problem for problem in nodes.backup()["problems"]))
    assert read(nodes, "copy") == values(0, 100) and nodes.backup()["returning_bytes"]

    nodes.run("cluster set disk.nearly.full.percent=100")
    wait_until_returned(nodes)
    wait_for("the problem is gone", lambda: not nodes.backup()["problems"])
    directory.stop()
    nodes.kill()
    nodes.start()
    assert read(nodes, "copy") == values(0, 100)
