"""A release of the last published chart moves to today's chart."""

from pathlib import Path

from cases import install
from runner import checkout, readme
from runner.checks import expect, expect_equal, output
from runner.release import Release
from stand_in.cluster import ZONES

IMAGE = f"{install.IMAGE}:{checkout.RELEASED_VERSION}"


def release_on_one_machine_survives_the_upgrade(release: Release) -> None:
    release.erase()
    release.cluster.keep_only_machines({"machine-1"})
    _install_as_released(release)
    release.producer.create_topic("highwater-1.highwater.default.svc:7400")
    with release.producer.running():
        before = release.processes()
        output(
            "helm",
            "upgrade",
            "highwater",
            "deploy/helm/highwater",
            "--reuse-values",
            "--wait",
            "--set",
            "merge.statefulSet.spec.minReadySeconds=2",
        )
        release.wait_until_healthy()
        expect(not set(before.values()) & set(release.processes().values()), "a node has not restarted")

        # Empty machines appear, but the volumes cannot move there. This upgrade gets the new defaults, and no `spread`.
        release.cluster.keep_only_machines(set(ZONES))
        readme.VALUES.write_text(f"image: {install.IMAGE}\n{install.SHORT_PAUSES}")
        readme.shell(readme.upgrade_command())
        output("kubectl", "delete", "pod", "highwater-3")
        release.wait_until_healthy()
        expect_equal(
            {(pod["spec"]["nodeName"], pod["spec"]["serviceAccountName"]) for pod in release.pods().values()},
            {("machine-1", "highwater")},
            "machines and accounts",
        )
    release.producer.verify()


def _install_as_released(release: Release) -> None:
    output(release.cluster.machines.images[IMAGE], "cluster", "prepare", "--kubernetes", "highwater.default")
    output("kubectl", "apply", "--filename", "highwater-secrets/secret.yaml")
    values = f"image={install.IMAGE},spread=preferred"
    output("helm", "install", "highwater", checkout.released_chart(Path.cwd()), "--set", values)
    release.wait_until_healthy()
