"""Takes one scheduled pod through its life, and reports its status, as a kubelet would."""

import signal
import subprocess
import time
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from runner.checks import POLL_SECONDS
from stand_in import api, environment
from stand_in.api import Mirror, Object
from stand_in.container import Container
from stand_in.network import PodNetwork
from stand_in.probe import Probe
from stand_in.volumes import Missing, Volumes

# A kubelet starts with ten seconds, and doubles them.
RESTART_SECONDS = 3


@dataclass
class Hook:
    """The outcome of a preStop hook."""

    pod: str
    exit_code: int
    seconds: float
    said: str


@dataclass
class Machines:
    """What all pods share. The cases use it to cause faults, and to see the hooks."""

    pods: Mirror
    volumes: Volumes
    images: dict[str, Path]
    folder: Path
    logs: Path
    # Names of the pods whose containers are killed, and do not start.
    broken: set[str] = field(default_factory=set)
    hooks: list[Hook] = field(default_factory=list)


@dataclass
class Slot:
    """One container of the pod's spec, over all its restarts."""

    spec: Object
    log: Path
    container: Container | None = None
    probes: tuple[Probe, Probe] | None = None
    restarts: int = 0
    restart_at: float | None = None
    is_ready: bool = False

    def exit_code(self) -> int | None:
        return self.container.exit_code() if self.container else None

    def running(self) -> Container | None:
        return self.container if self.exit_code() is None else None

    def status(self) -> Object:
        code = self.exit_code()
        state = (
            {"terminated": {"exitCode": code}} if code is not None else {"running" if self.container else "waiting": {}}
        )
        return {
            "name": self.spec["name"],
            "image": self.spec["image"],
            "imageID": "",
            "state": state,
            "ready": self.is_ready and code is None,
            "restartCount": self.restarts,
        }


class Pod:
    def __init__(self, pod: Object, machines: Machines) -> None:
        self._pod, self._machines = pod, machines
        self._name, self._uid = pod["metadata"]["name"], pod["metadata"]["uid"]
        self._folder = machines.folder / self._uid
        self._network: PodNetwork | None = None
        self._reported: Object = {}
        self._init, self._main = (
            [
                Slot(spec, machines.logs / f"{self._name}.{self._uid[:8]}.{spec['name']}.log")
                for spec in pod["spec"].get(kind, [])
            ]
            for kind in ("initContainers", "containers")
        )
        self.slots = {slot.spec["name"]: slot for slot in self._init + self._main}

    def run(self) -> None:
        while (current := self._machines.pods.by_uid.get(self._uid)) and "deletionTimestamp" not in current["metadata"]:
            if self._phase() in ("Pending", "Running"):
                with suppress(Missing):
                    volumes = self._machines.volumes.prepare(self._pod, self._folder)
                    for slot in [slot for slot in self._init if slot.exit_code() != 0][:1] or self._main:
                        self._tend(slot, volumes)
            self._report(self._phase())
            time.sleep(POLL_SECONDS)
        for slot in self.slots.values():
            if container := slot.running():
                self._stop(slot, container)
        self._report("Succeeded" if all(slot.exit_code() == 0 for slot in self._main) else "Failed")
        if self._network:
            self._network.remove()
        api.call(
            "DELETE", api.path_of("pods", self._pod), {"gracePeriodSeconds": 0, "preconditions": {"uid": self._uid}}
        )

    def _tend(self, slot: Slot, volumes: dict[str, Path]) -> None:
        is_broken = self._name in self._machines.broken
        if (container := slot.running()) and slot.probes:
            readiness, liveness = slot.probes
            slot.is_ready = readiness.passes()
            if is_broken or not liveness.passes():
                container.signal(signal.SIGKILL)
        elif is_broken or slot.spec["image"] not in self._machines.images:
            return
        elif not slot.container:
            self._start(slot, volumes)
        elif self._pod["spec"]["restartPolicy"] == "Always":
            slot.restart_at = slot.restart_at or time.monotonic() + RESTART_SECONDS
            if time.monotonic() >= slot.restart_at:
                slot.restarts += 1
                self._start(slot, volumes)

    def _start(self, slot: Slot, volumes: dict[str, Path]) -> None:
        variables = environment.variables(self._pod, slot.spec, self._machines.volumes)
        self._network = self._network or PodNetwork()
        slot.is_ready, slot.restart_at = False, None
        slot.probes = (
            Probe(slot.spec, "readinessProbe", self._network.address),
            Probe(slot.spec, "livenessProbe", self._network.address),
        )
        slot.container = Container(
            self._pod,
            slot.spec,
            self._machines.images[slot.spec["image"]],
            variables,
            volumes,
            self._network,
            self._folder,
            slot.log,
        )

    def _stop(self, slot: Slot, container: Container) -> None:
        began, grace = time.monotonic(), self._pod["spec"]["terminationGracePeriodSeconds"]
        if hook := slot.spec.get("lifecycle", {}).get("preStop"):
            process = container.execute(hook["exec"]["command"])
            with suppress(subprocess.TimeoutExpired):
                said = b"".join(process.communicate(timeout=grace)).decode()
                self._machines.hooks.append(Hook(self._name, process.returncode, time.monotonic() - began, said))
        container.signal(signal.SIGTERM)
        while container.exit_code() is None:
            if time.monotonic() > began + grace:
                container.signal(signal.SIGKILL)
            time.sleep(POLL_SECONDS)

    def _phase(self) -> str:
        if self._pod["spec"]["restartPolicy"] == "Never":
            if any(slot.exit_code() for slot in self._init):
                return "Failed"
            if all(slot.exit_code() is not None for slot in self._main):
                return "Failed" if any(slot.exit_code() for slot in self._main) else "Succeeded"
        return "Running" if all(slot.container for slot in self._main) else "Pending"

    def _report(self, phase: str) -> None:
        main = [slot.status() for slot in self._main]
        ready = str(all(status["ready"] for status in main))
        status: Object = {
            "phase": phase,
            "containerStatuses": main,
            "initContainerStatuses": [slot.status() for slot in self._init],
        }
        if self._network:
            status |= {"podIP": self._network.address, "podIPs": [{"ip": self._network.address}]}
        if status != self._reported:
            self._reported = status
            # minReadySeconds counts from this time.
            now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
            api.set_status(
                "pods",
                self._pod,
                status | {"conditions": [{"type": "Ready", "status": ready, "lastTransitionTime": now}]},
            )
