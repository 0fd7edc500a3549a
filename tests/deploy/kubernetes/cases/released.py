"""A release of chart 0.4.0 moves to today's chart."""

import ssl
from pathlib import Path

from cases import install
from runner import checkout, readme
from runner.checks import expect, expect_equal, output, until
from runner.release import Release
from stand_in.cluster import ZONES

IMAGE = f"{install.IMAGE}:0.4.0"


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

        # Empty machines appear, but the volumes cannot move there. This upgrade gets the new defaults.
        release.cluster.keep_only_machines(set(ZONES))
        readme.follow("Releases of chart 0.4.0")
        output("kubectl", "delete", "pod", "highwater-3")
        release.wait_until_healthy()
        expect_equal(
            {(pod["spec"]["nodeName"], pod["spec"]["serviceAccountName"]) for pod in release.pods().values()},
            {("machine-1", "default")},
            "machines and accounts",
        )
        for pod in release.pods().values():
            until("the node has the name of the clients' service", lambda: _has_client_name(pod["status"]["podIP"]))
    release.producer.verify()


def _has_client_name(address: str) -> bool:
    certificate = ssl.get_server_certificate((address, 7402))
    return "DNS:highwater-client.default.svc" in output("openssl", "x509", "-noout", "-text", stdin=certificate)


def _install_as_released(release: Release) -> None:
    hosts = [f"highwater-{number}.highwater.default.svc" for number in (1, 2, 3)]
    output(release.cluster.machines.images[IMAGE], "cluster", "prepare", *hosts)
    files = [f"--from-file=highwater-secrets/{name}.toml" for name in ("node-1", "node-2", "node-3", "admin")]
    output("kubectl", "create", "secret", "generic", "highwater-nodes", *files)
    output("helm", "install", "highwater", checkout.released_chart(Path.cwd()), "--set", f"image={install.IMAGE}")
    release.wait_until_healthy()
