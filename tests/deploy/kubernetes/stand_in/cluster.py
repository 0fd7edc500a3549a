"""A Kubernetes cluster: the real control plane, and the stand-ins for all that runs on its machines."""

import time
from pathlib import Path

from runner.checks import POLL_SECONDS, in_background, output
from stand_in import api, control_plane, network, streams
from stand_in.api import Mirror, Object
from stand_in.claims import Claims
from stand_in.dns import NameServer
from stand_in.pod import Machines, Pod, Slot
from stand_in.services import Services
from stand_in.volumes import Volumes

# Three machines share a zone, so three pods rarely land in three zones by chance.
ZONES = {
    "machine-1": "zone-a",
    "machine-2": "zone-a",
    "machine-3": "zone-a",
    "machine-4": "zone-b",
    "machine-5": "zone-c",
}


class Cluster:
    def __init__(self, folder: Path, images: dict[str, Path]) -> None:
        self.logs = folder / "logs"
        self.logs.mkdir()
        network.create()
        control_plane.start(self.logs)
        output("kubectl", "label", "namespace", "default", "pod-security.kubernetes.io/enforce=restricted")
        for name, zone in ZONES.items():
            _add_machine(name, {"topology.kubernetes.io/zone": zone}, [])
        _add_machine("control-plane", {}, [{"key": "node-role.kubernetes.io/control-plane", "effect": "NoSchedule"}])
        self.pods = Mirror("/api/v1/pods")
        self.services = Services()
        self.name_server = NameServer(self.services)
        self._claims = Claims(folder / "disks")
        self.machines = Machines(self.pods, Volumes(self._claims), images, folder / "pods", self.logs)
        self._started: dict[str, Pod] = {}
        streams.serve(self.find_container)
        in_background(self._reconcile)

    def keep_only_machines(self, usable: set[str]) -> None:
        """Cordons all other machines."""
        for name in ZONES:
            # Kubernetes adds the taint in a controller that also evicts pods from machines without a kubelet.
            taints = [] if name in usable else [{"key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule"}]
            api.call(
                "PATCH", f"/api/v1/nodes/{name}", {"spec": {"unschedulable": name not in usable, "taints": taints}}
            )

    def _reconcile(self) -> None:
        while True:
            self._claims.reconcile()
            self.services.reconcile()
            for pod in self.pods.all():
                if pod["spec"].get("nodeName") and (uid := pod["metadata"]["uid"]) not in self._started:
                    self._started[uid] = Pod(pod, self.machines)
                    in_background(self._started[uid].run)
            time.sleep(POLL_SECONDS)

    def find_container(self, namespace: str, name: str, container: str) -> Slot | None:
        pod = self.pods.find(namespace, name)
        started = self._started.get(pod["metadata"]["uid"]) if pod else None
        return started.slots.get(container) if started else None


def _add_machine(name: str, labels: dict[str, str], taints: list[Object]) -> None:
    # Room for three nodes with the default requests and a Job, but not for three that request their whole limit.
    room = {"cpu": "2", "memory": "8Gi", "pods": "110"}
    api.call(
        "POST",
        "/api/v1/nodes",
        {
            "metadata": {"name": name, "labels": {"kubernetes.io/hostname": name, **labels}},
            "spec": {"taints": taints},
            "status": {
                "capacity": room,
                "allocatable": room,
                "conditions": [{"type": "Ready", "status": "True"}],
                "addresses": [{"type": "InternalIP", "address": network.BRIDGE}],
                "daemonEndpoints": {"kubeletEndpoint": {"Port": streams.PORT}},
            },
        },
    )
