"""Where the real scheduler puts the pods. Their image does not exist, so no node runs."""

from runner.checks import expect_equal, output, until
from runner.release import Release
from stand_in.cluster import ZONES


def pods_spread_over_machines_and_zones(release: Release) -> None:
    everywhere = _schedule(release, set(ZONES))
    expect_equal(sorted(ZONES[machine] for machine in everywhere), ["zone-a", "zone-b", "zone-c"], "zones")
    one_zone = ["machine-1", "machine-2", "machine-3"]
    expect_equal(_schedule(release, set(one_zone)), one_zone, "machines in one zone")
    expect_equal(_schedule(release, {"machine-1"}), ["machine-1"] * 3, "a single machine")
    expect_equal(
        _schedule(release, {"machine-1", "machine-2"}, "--set", "spread=strict"),
        ["machine-1", "machine-2", "none"],
        "strict, with two machines",
    )
    release.cluster.keep_only_machines(set(ZONES))


def _schedule(release: Release, machines: set[str], *arguments: str) -> list[str]:
    def decisions() -> list[str] | None:
        decided = [
            pod["spec"].get("nodeName", "none")
            for pod in release.pods().values()
            if "nodeName" in pod["spec"]
            or any("anti-affinity" in condition.get("message", "") for condition in pod["status"].get("conditions", []))
        ]
        return sorted(decided) if len(decided) == 3 else None

    release.cluster.keep_only_machines(machines)
    output("helm", "install", "highwater", "deploy/helm/highwater", *arguments)
    found = until("the scheduler has decided", decisions)
    release.erase()
    return found
