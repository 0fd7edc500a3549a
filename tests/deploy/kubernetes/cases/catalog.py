"""The cases that need a cluster, in the order in which they share it."""

import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from cases import apply, certificates, clients, install, nodes, placement, released, upgrade
from runner.checkout import CHART
from runner.checks import Failure, expect_no_crash
from runner.release import Release
from stand_in.cluster import Cluster

Case = Callable[[Release], None]


def _while_producing(case: Case) -> Case:
    def play_case(release: Release) -> None:
        with release.producer.running():
            case(release)
        release.producer.verify()

    return play_case


CASES: dict[str, Case] = {
    "spread": placement.pods_spread_over_machines_and_zones,
    "install": install.founder_that_starts_last_leaves_no_topic_with_one_replica,
    "upgrade": _while_producing(upgrade.nodes_restart_one_at_a_time),
    "pod-down": _while_producing(upgrade.upgrade_with_a_pod_down_is_refused),
    "apply": _while_producing(apply.files_in_the_values_reach_the_cluster),
    "renew": _while_producing(certificates.renewal_restarts_no_node),
    "scale": _while_producing(nodes.removed_node_can_return),
    "lost-claim": _while_producing(nodes.node_with_an_empty_volume_copies_its_partitions),
    "outside": _while_producing(clients.outside_clients_reach_every_leader),
    "metrics": _while_producing(clients.pod_monitor_describes_a_scrape_that_works),
    "reinstall": install.uninstall_is_quick_and_keeps_all_records,
    "released": released.release_on_one_machine_survives_the_upgrade,
}
NEED_NO_INSTALL = {"spread", "released"}


def play(names: list[str], folder: Path, binary: Path, released_binary: Path) -> int:
    """Stops at the first failure, because the next case would start with a broken cluster."""
    os.umask(0o022)
    # Copies, so that user 65532 may run them, and a build in the meantime changes nothing.
    new, old = (_copy(source, folder / name) for source, name in ((binary, "bin"), (released_binary, "released-bin")))
    os.environ["PATH"] = f"{new.parent}:{os.environ['PATH']}"
    version = (CHART / "Chart.yaml").read_text().split("appVersion: ")[1].split()[0]
    images = {f"{install.IMAGE}:{version}": new, f"{install.IMAGE}:{upgrade.next_tag()}": new, released.IMAGE: old}
    images[install.COPIER_IMAGE] = Path(shutil.which("busybox") or "busybox")
    cluster = Cluster(folder, images)
    release = Release(cluster, folder / "user")
    if not set(names) <= NEED_NO_INSTALL:
        names = [name for name in CASES if name in names or name == "install"]
    began = time.monotonic()
    for name in names:
        case_began, before = time.monotonic(), release.producer.acknowledged
        release.producer.longest_pause_seconds = 0
        try:
            CASES[name](release)
            expect_no_crash()
        except Failure as failure:
            print(f"FAILED {name}: {failure}\nThe logs are in {_keep_logs(cluster)}")
            return 1
        records, pause = release.producer.acknowledged - before, release.producer.longest_pause_seconds
        written = f"  {records:5} records, longest pause {pause:.1f} s" if records else ""
        print(f"ok  {name:10} {time.monotonic() - case_began:4.0f} s{written}", flush=True)
    print(
        f"passed in {time.monotonic() - began:.0f} s: {release.producer.acknowledged} records, none lost or duplicated"
    )
    return 0


def _copy(binary: Path, folder: Path) -> Path:
    folder.mkdir()
    shutil.copyfile(binary, folder / "highwater")
    (folder / "highwater").chmod(0o755)
    return folder / "highwater"


def _keep_logs(cluster: Cluster) -> str:
    with (cluster.logs / "objects.txt").open("w") as file:
        subprocess.run(
            ["kubectl", "get", "pods,pvc,services,jobs,events", "--output", "wide"], stdout=file, stderr=file
        )
    (cluster.logs / "hooks.txt").write_text("".join(f"{hook}\n" for hook in cluster.machines.hooks))
    kept = tempfile.mkdtemp(prefix="highwater-kubernetes-logs-")
    shutil.copytree(cluster.logs, kept, dirs_exist_ok=True)
    return kept
