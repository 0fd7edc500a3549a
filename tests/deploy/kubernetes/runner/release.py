"""One installed release of the chart, as the cases look at it."""

import json
import os
import shutil
from pathlib import Path
from typing import Any

from runner.checkout import CHART
from runner.checks import expect_equal, output, until
from runner.producer import Producer
from stand_in.api import Object
from stand_in.cluster import Cluster


class Release:
    """The release `highwater` in the namespace `default`. The folder of its files becomes the current one."""

    def __init__(self, cluster: Cluster, folder: Path) -> None:
        self.cluster = cluster
        shutil.copytree(CHART, folder / "deploy/helm/highwater")
        os.chdir(folder)
        self.profile = Path("highwater-secrets/admin.toml").resolve()
        self.producer = Producer(self.profile)

    def highwater(self, *arguments: str) -> str:
        return output("highwater", "--profile", self.profile, *arguments)

    def ask(self, *arguments: str) -> Any:
        return json.loads(self.highwater(*arguments, "--output", "json"))

    def get(self, *arguments: str) -> Any:
        return json.loads(output("kubectl", "get", *arguments, "--output", "json"))

    def pods(self) -> dict[str, Object]:
        """Returns the pods of the nodes, by name."""
        pods = [pod for pod in self.cluster.pods.all() if "apps.kubernetes.io/pod-index" in pod["metadata"]["labels"]]
        return {pod["metadata"]["name"]: pod for pod in pods}

    def ready(self) -> set[str]:
        statuses = {name: pod["status"].get("containerStatuses") for name, pod in self.pods().items()}
        return {name for name, status in statuses.items() if status and status[0]["ready"]}

    def processes(self) -> dict[str, tuple[str, int]]:
        """Returns something for each pod that changes when its node restarts."""
        return {
            name: (pod["metadata"]["uid"], pod["status"]["containerStatuses"][0]["restartCount"])
            for name, pod in self.pods().items()
        }

    def wait_until_healthy(self, nodes: int = 3) -> None:
        names = {f"highwater-{number}" for number in range(1, nodes + 1)}
        until(f"{nodes} pods are ready", lambda: self.ready() == set(self.pods()) == names)
        self.highwater("cluster", "status", "--wait", "healthy", "--timeout", "2m")

    def nodes(self) -> dict[int, Object]:
        return {node["node_id"]: node for node in self.ask("cluster", "status")["nodes"]}

    def expect_only_own_keys(self) -> None:
        """Looks at the files of each node's container, except its data."""
        for name, pod in self.pods().items():
            slot = self.cluster.find_container(pod["metadata"]["namespace"], name, "highwater")
            assert slot and slot.container
            files = [path for path in (slot.container.files() / "etc").rglob("*") if path.is_file()]
            keys = [path.name for path in files if b"PRIVATE KEY" in path.read_bytes()]
            expect_equal(keys, [f"node-{name.rpartition('-')[2]}.toml"], f"private keys in {name}")

    def erase(self) -> None:
        """Leaves nothing of the release, so that a case can install another one."""
        output("helm", "uninstall", "highwater", "--ignore-not-found")
        output("kubectl", "delete", "jobs,pods,pvc,secrets", "--all")
        until("the pods are gone", lambda: not self.cluster.pods.all())
        shutil.rmtree("highwater-secrets", ignore_errors=True)
        Path("values.yaml").unlink(missing_ok=True)
