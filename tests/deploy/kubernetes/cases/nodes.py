"""Nodes come and go, and lose their volumes."""

from cases.upgrade import expect_refusal
from runner import readme
from runner.checks import expect, expect_equal, until
from runner.release import Release


def removed_node_can_return(release: Release) -> None:
    before = release.processes()
    release.highwater("cluster", "set", "balance.delay.ms=1000")
    _add(release)
    expect_refusal(release, "--set nodes=3", "node 4")
    _remove(release)
    _add(release)
    _remove(release)  # The other cases expect three nodes.
    expect_equal(release.processes(), before, "the first three nodes")


def node_with_an_empty_volume_copies_its_partitions(release: Release) -> None:
    before = release.nodes()[2]["incarnation"]
    readme.follow("Replace a lost volume")
    release.wait_until_healthy()
    expect(release.nodes()[2]["incarnation"] != before, "node 2 still has its old data")


def _add(release: Release) -> None:
    readme.follow("Add a node")
    release.wait_until_healthy(4)
    until("node 4 has replicas", lambda: release.nodes()[4]["replicas"])


def _remove(release: Release) -> None:
    readme.follow("Remove a node")
    release.wait_until_healthy(3)
    expect_equal(sorted(release.nodes()), [1, 2, 3], "members")
    expect("node-4.toml" not in release.get("secret", "highwater-nodes")["data"], "the secret still has node-4.toml")
