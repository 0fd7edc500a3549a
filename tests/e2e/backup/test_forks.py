"""Copies of a cluster's disks that use the same folder in the bucket, and the search for garbage there."""

import re
import shutil

from harness import wait_for

from backup.clients import TIERED, read, values, wait_until_cold, write


def copy_disk(nodes):
    nodes.kill()
    shutil.copytree(nodes.data(), nodes.folder / "spare", ignore=shutil.ignore_patterns("*.sock"))
    nodes.start()


def swap_disks(nodes):
    nodes.kill()
    for old, new in [("node-1", "taken"), ("spare", "node-1"), ("taken", "spare")]:
        (nodes.folder / old).rename(nodes.folder / new)
    nodes.start()


def is_forked(nodes):
    return "two histories" in str(nodes.backup()["problems"])


def test_an_older_copy_spares_cold_records_that_no_point_lists(directory, start):
    nodes = start(directory.url)
    nodes.run("cluster set backup.enable=true backup.retention.ms=0")
    nodes.run("backup create")
    copy_disk(nodes)
    nodes.run(f"topic create t {TIERED}")
    write(nodes, "t", values(0, 1000))
    wait_until_cold(nodes)
    assert not is_forked(nodes)
    swap_disks(nodes)
    wait_for("the copy says so", lambda: is_forked(nodes))
    for _ in range(6):
        nodes.run("backup create")
    swap_disks(nodes)
    wait_for("the original says so", lambda: is_forked(nodes))
    assert read(nodes, "t") == values(0, 1000)


def test_records_leave_the_nodes_only_after_a_stamp_that_is_newer_than_their_upload(counting, start):
    nodes = start(counting.url)
    nodes.run("cluster set backup.enable=true")
    nodes.run(f"topic create t {TIERED}")
    nodes.run("backup create")

    def is_uploaded():
        return any(key.endswith(".records") for key in counting.objects.copy())

    counting.is_throttled = lambda key: "/stamps/" in key and is_uploaded()
    write(nodes, "t", ["only here"])
    wait_for("the stamp fails", lambda: (status := nodes.backup())["cold_bytes"] or "stay on the nodes" in str(status["problems"]))
    assert is_uploaded() and nodes.local_bytes() and not nodes.backup()["cold_bytes"]
    counting.is_throttled = lambda key: False
    wait_until_cold(nodes)
    assert read(nodes, "t") == ["only here"] and not is_forked(nodes)


def test_a_restore_offers_both_histories_until_one_takes_over(directory, start):
    nodes, empty = start(directory.url), start(directory.url)
    nodes.run("cluster set backup.enable=true")
    nodes.run("topic create t")
    nodes.run("backup create")
    copy_disk(nodes)
    for value, points in [("original", 1), ("copy", 4)]:
        write(nodes, "t", [value])
        for _ in range(points):
            nodes.run("backup create")
        swap_disks(nodes)
    offered = re.findall(r"--point \d+ --at \d+", empty.attempt("backup restore --yes").stderr)
    source = nodes.status()["cluster_id"]
    for value, choice in zip(["copy", "original"], offered, strict=True):
        empty.run(f"topic restore t --from {source} {choice} --as {value}")
        assert read(empty, value) == [value]
    nodes.run("backup take-over --yes")
    wait_for("the fork has ended", lambda: not is_forked(nodes))
    empty.run(f"topic restore t --from {source}")
    assert read(empty, "t") == ["original"]
    swap_disks(nodes)
    wait_for("the copy is found again", lambda: is_forked(nodes))


def test_orphans_are_found_among_several_pages_of_keys(directory, start):
    nodes = start(directory.url)
    folder = directory.root / nodes.status()["cluster_id"] / "00000000-0000-0000-0000-000000000001/0"
    folder.mkdir(parents=True)
    for number in range(2500):
        (folder / f"1.1.{number:016x}.{'unknown' if number % 100 else 'records'}").touch()
    nodes.run("cluster set backup.enable=true backup.retention.ms=0 backup.interval.ms=1000")
    wait_for("the orphans are gone", lambda: not list(folder.glob("*.records")))
    assert len(list(folder.iterdir())) == 2475
