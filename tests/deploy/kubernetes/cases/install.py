"""The first install, and one that finds the volumes of an earlier release."""

import base64
import time
from pathlib import Path

from runner import readme
from runner.checks import expect, expect_equal, meanwhile, output, until
from runner.producer import TOPIC
from runner.release import Release
from stand_in.cluster import ZONES

IMAGE = "registry.example.com/highwater"
COPIER_IMAGE = "docker.io/library/busybox:1.37.0"
# The chart's 30 seconds would add a minute and a half to each restart of the cluster.
SHORT_PAUSES = "merge:\n  statefulSet: {spec: {minReadySeconds: 2}}\n"
UNINSTALL_SECONDS_MAX = 60


def founder_that_starts_last_leaves_no_topic_with_one_replica(release: Release) -> None:
    cluster = release.cluster
    usual_cache_seconds, cluster.name_server.cache_seconds = cluster.name_server.cache_seconds, 30
    cluster.machines.broken.add("highwater-1")
    readme.edit_values(SHORT_PAUSES)
    installed = meanwhile(lambda: readme.follow("Install"))
    until(
        "the others look for node 1 in vain",
        lambda: (
            installed.done()
            or cluster.name_server.has_cached_as_missing("highwater-1.highwater.default.svc.cluster.local")
        ),
    )
    expect_equal(cluster.services.pods_behind("highwater-client"), set(), "pods behind the clients' service")
    cluster.machines.broken.clear()
    cluster.name_server.cache_seconds = usual_cache_seconds
    until("a pod is ready", lambda: release.ready() or (installed.done() and installed.result()))
    release.producer.create_topic("highwater-client:7400")
    installed.result()
    with release.producer.running():
        release.wait_until_healthy()
    release.producer.verify()

    expect_equal(sum(node["replicas"] for node in release.nodes().values()), 3 * 4, f"replicas of {TOPIC}")
    zones = {int(name[-1]): ZONES[pod["spec"]["nodeName"]] for name, pod in release.pods().items()}
    expect_equal({number: node["rack"] for number, node in release.nodes().items()}, zones, "racks")
    files = release.get("secret", "highwater-nodes")["data"]
    authority_key = Path("highwater-secrets/ca.key").read_text().splitlines()[2].encode()
    expect(not any(authority_key in base64.b64decode(text) for text in files.values()), "the secret contains ca.key")
    release.expect_only_own_keys()

    readme.follow("Connect")
    for name in ("highwater-client", "highwater-client.default.svc", "highwater.default.svc.cluster.local"):
        output("highwater", "--profile", "shop.toml", "--server", f"{name}:7400", "topic", "list")


def uninstall_is_quick_and_keeps_all_records(release: Release) -> None:
    began = time.monotonic()
    readme.follow("Uninstall")
    until("the pods are gone", lambda: not release.pods(), UNINSTALL_SECONDS_MAX)
    seconds = time.monotonic() - began
    expect(seconds < UNINSTALL_SECONDS_MAX, f"the uninstall took {seconds:.0f} s")
    print(f"    the uninstall took {seconds:.0f} s")
    _check_passes_before_an_install()
    readme.shell(readme.command("Install", "helm install"))
    release.wait_until_healthy()

    readme.shell(f"{readme.upgrade_command()} --set nodes=0")
    until("the pods are gone", lambda: not release.pods(), UNINSTALL_SECONDS_MAX)
    readme.shell(readme.upgrade_command())
    release.wait_until_healthy()
    with release.producer.running():
        pass
    release.producer.verify()


def _check_passes_before_an_install() -> None:
    """Argo CD cannot tell an install from an upgrade, and runs the Job before both."""
    output("kubectl", "delete", "job", "highwater-check", "--ignore-not-found")
    readme.shell(
        "helm template highwater deploy/helm/highwater --values values.yaml --show-only templates/check-job.yaml"
        " | kubectl create --filename -"
    )
    output("kubectl", "wait", "job/highwater-check", "--for", "condition=Complete", "--timeout", "60s")
