"""Where a restore comes from: names of clusters, a second bucket, and the bucket of `highwater dev`."""

import os
import shutil

import pytest
from harness import DevCluster, wait_for

from backup.bucket_clusters import Directory
from backup.clients import read, write
from backup.counting_bucket import CountingBucket


def back_up(nodes, record, settings=""):
    nodes.run("topic create orders --partitions 1")
    write(nodes, "orders", [record])
    nodes.run(f"cluster set backup.enable=true {settings}")
    return nodes.json("backup create")["point"]


def test_a_restore_only_reads_the_other_bucket_and_then_does_without_it(directory, start, tmp_path):
    source = start(directory.url)
    back_up(source, "anchor", "cluster.name=shop")
    source.destroy()
    before, own = directory.objects("*"), Directory(tmp_path / "own")
    nodes = start(own.url, HIGHWATER_STORAGE_RESTORE_URL=directory.url)
    name = nodes.status()["cluster_name"]
    assert {point["cluster_name"] for point in nodes.json("backup list")} == {"shop"}
    nodes.run("backup verify --from shop")
    assert nodes.json("backup restore --from shop --yes")["is_consistent"]
    nodes.run("topic restore orders --from shop --as again")
    wait_for("the source is not needed", lambda: nodes.run("backup create") and not nodes.backup()["needs_source"])
    assert directory.objects("*") == before and nodes.status()["cluster_name"] == name
    shutil.rmtree(directory.root)
    nodes.run("backup verify")
    assert read(nodes, "orders") == read(nodes, "again") == ["anchor"]


def test_the_other_bucket_gets_only_its_own_keys_and_still_takes_the_proxy(directory, start):
    # One server plays both. Only a request to a proxy has the whole address.
    other = CountingBucket()
    proxy = f"http://127.0.0.1:{other.server_port}"
    nodes = start(
        directory.url, HIGHWATER_STORAGE_RESTORE_URL=other.url, HTTP_PROXY=proxy, NO_PROXY="", no_proxy="",
        RESTORE_AWS_ACCESS_KEY_ID="other-key", RESTORE_AWS_SECRET_ACCESS_KEY="other-secret", AWS_SESSION_TOKEN="own-token",
    )
    assert nodes.json("backup list") == []
    other.shutdown()
    assert other.last_head.startswith(f"GET {proxy}/bucket")
    assert "Credential=other-key/" in other.last_head and "own-token" not in other.last_head


def test_a_listing_names_the_bucket_that_is_down_and_its_setting(directory, start, tmp_path):
    other = Directory(tmp_path / "other")
    nodes = start(directory.url, HIGHWATER_STORAGE_RESTORE_URL=other.url)
    for bucket, setting in [(other, "storage.restore_url"), (directory, "storage.url")]:
        bucket.stop()
        refused = nodes.attempt("backup list")
        assert refused.returncode and bucket.url in refused.stderr and f"is {setting}: check" in refused.stderr
        bucket.start()


def test_clusters_with_the_same_name_are_told_apart_without_their_ids(directory, start):
    names = []
    for record in ["first", "second"]:
        nodes = start(directory.url)
        names.append(nodes.status()["cluster_name"])
        back_up(nodes, record, "cluster.name=shop")
    for wanted in ["shop", "unknown"]:
        refused = nodes.attempt(f"topic restore orders --as old --from {wanted}")
        assert refused.returncode and all(name in refused.stderr for name in names)
    nodes.run(f"topic restore orders --as old --from {names[0]}")
    assert read(nodes, "old") == ["first"]


def test_the_losses_of_another_cluster_leave_this_one_healthy(directory, start):
    source = start(directory.url)
    back_up(source, "anchor")
    source.destroy()
    nodes = start(directory.url)
    objects = [path for path in directory.objects("*.*") if path.is_file() and path.parent.name != "points"]
    for harm, says in [(lambda path: path.write_bytes(bytes(path.stat().st_size)), "cannot be used"), (os.remove, "is missing")]:
        for path in objects:
            harm(path)
        assert says in nodes.attempt("backup verify").stderr
        assert nodes.backup()["lost_objects"] == []


def test_a_point_of_a_newer_level_is_refused_and_one_of_an_older_level_is_restored(directory, start):
    old, new = start(directory.url, HIGHWATER_CLUSTER_FEATURE_LEVEL_MAX="21"), start(directory.url)
    back_up(new, "new", "cluster.name=new")
    restores = ["backup restore --yes", "topic restore orders --as again"]
    for restore in restores:
        assert "needs feature level" in old.attempt(f"{restore} --from new").stderr
    name, nodes = back_up(old, "old")["cluster_name"], start(directory.url)
    for restore in restores:
        nodes.run(f"{restore} --from {name}")


@pytest.mark.parametrize("size", [1, 2])
def test_dev_backs_up_into_a_directory_that_it_creates(size, tmp_path):
    with DevCluster(tmp_path, size, "--bucket=my backups") as nodes:
        nodes.run("cluster set backup.enable=true")
        nodes.run("backup create")
    assert list(tmp_path.glob("my backups/*/points/*.point"))
