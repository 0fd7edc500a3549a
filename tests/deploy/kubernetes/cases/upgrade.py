"""Upgrades that go ahead, and those that the chart must refuse."""

import re

from runner import readme
from runner.checks import expect, expect_equal, meanwhile, output, until
from runner.release import Release


def next_tag() -> str:
    """Returns the tag to which the README upgrades."""
    return str(re.findall(r'tag: "(.*)"', readme.sections()["Upgrade"][0][1])[0])


def nodes_restart_one_at_a_time(release: Release) -> None:
    before, hooks = release.processes(), release.cluster.machines.hooks
    hooks.clear()
    # No waiting gives this topic a majority without one of its nodes.
    release.highwater("topic", "create", "pair", "--partitions", "3", "--replication-factor", "2")
    release.wait_until_healthy()
    upgraded = meanwhile(lambda: readme.follow("Upgrade"))

    def is_done() -> bool:
        expect(len(release.ready()) >= 2, "two nodes are down at once")
        return upgraded.done()

    until("the upgrade ends", is_done, 300)
    upgraded.result()
    release.wait_until_healthy()
    expect(not set(before.values()) & set(release.processes().values()), "a node has not restarted")
    expect_equal(
        [(hook.pod, hook.exit_code) for hook in hooks],
        [(f"highwater-{number}", 0) for number in (3, 2, 1)],
        "stop hooks",
    )
    print(f"    the longest stop hook took {max(hook.seconds for hook in hooks):.0f} s")
    release.highwater("topic", "delete", "pair", "--yes")  # It would not survive the case `lost-claim`.
    release.highwater("topic", "create", "defaults")
    expect_equal(len(release.ask("topic", "describe", "defaults")["partitions"]), 6, "partitions, from `settings`")
    expect_refusal(release, "--set settings.topic.partitons=3", "HIGHWATER_TOPIC_PARTITONS")


def upgrade_with_a_pod_down_is_refused(release: Release) -> None:
    cluster = release.cluster
    cluster.machines.broken.add("highwater-1")
    until(
        "the clients' service drops pod 1",
        lambda: cluster.services.pods_behind("highwater-client") == {"highwater-2", "highwater-3"},
    )
    expect_refusal(release, "--set podAnnotations.changed=yes", "node 1")
    expect_equal(release.get("pdb", "highwater")["status"]["expectedPods"], 3, "pods in the budget, beside the Job's")
    readme.follow("Upgrade while a node is down")
    cluster.machines.broken.clear()
    release.wait_until_healthy()


def expect_refusal(release: Release, arguments: str, reason: str) -> None:
    spec, processes = release.get("statefulset", "highwater")["spec"], release.processes()
    said = readme.refused(f"{readme.upgrade_command()} {arguments}")
    expect("highwater-check" in said, f"Helm does not name the Job: {said}")
    log = output("kubectl", "logs", "job/highwater-check", "--all-containers")
    expect(reason in log, f"the Job's log does not name {reason}: {log}")
    expect_equal(release.get("statefulset", "highwater")["spec"], spec, "the StatefulSet after a refusal")
    expect_equal(release.processes(), processes, "the nodes after a refusal")
