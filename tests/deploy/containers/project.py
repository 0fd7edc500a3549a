"""Does what `docker compose up` and `docker run` would, with the containers of container.py. Compose only reads the files."""

import json
import os
import shlex
import signal
from collections.abc import Mapping, Sequence
from graphlib import TopologicalSorter
from pathlib import Path
from typing import Any

from container import Container, Mount
from harness import Failure
from image import Image
from network import Network
from shell import run

IMITATED_KEYS = {"command", "depends_on", "environment", "ports", "volumes"}
# Every container here is as restricted as the first three can make it.
IGNORED_KEYS = {
    "cap_drop", "read_only", "security_opt", "build", "image", "pull_policy", "restart", "stop_grace_period",
}


class Project:
    def __init__(self, folder: Path, image: Image) -> None:
        self.folder = folder
        self.image = image
        self.network = Network(folder)
        self.containers: dict[str, Container] = {}
        self._started = 0

    def up(self, file: Path) -> None:
        """Starts all services, and waits until they are healthy. Volumes of an earlier start are used again."""
        printed = run(*shlex.split(os.environ["HIGHWATER_COMPOSE"]), "--file", file, "config", "--format", "json")
        services = json.loads(printed)["services"]
        awaited = {name: service.get("depends_on", {}) for name, service in services.items()}
        jobs = {name for each in awaited.values() for name in each if each[name]["condition"] == "service_completed_successfully"}
        for name in TopologicalSorter(awaited).static_order():
            container = self._start_service(name, services[name])
            if name in jobs and self.containers.pop(name).wait() != 0:
                container.check()
        for container in self.containers.values():
            container.wait_until_healthy()

    def start(
        self, name: str, *, command: Sequence[str] = (), environment: Mapping[str, str] = {}, mounts: Sequence[Mount] = (),
        user: str = "", is_read_only: bool = True,
    ) -> Container:
        """`user` is what --user takes, such as 1000:0."""
        self._started += 1
        unique = f"{self._started}-{name}"
        uncovered = set(self.image.volumes).difference(mount.target for mount in mounts)
        anonymous = [Mount(self.volume(unique, path), path) for path in uncovered]
        self.containers[name] = Container(
            name, self.folder / unique, self.image, self.network.connect(name),
            command=command or self.image.command, environment=environment, user=user, is_read_only=is_read_only,
            mounts=[*mounts, *anonymous, Mount(self.network.hosts, "/etc/hosts", is_read_only=True)],
        )
        return self.containers[name]

    def volume(self, name: str, target: str) -> Path:
        """Returns a volume's folder. A new one is a copy of the image's folder at this path, or else belongs to root."""
        volume, covered = self.folder / f"volume-{name}", self.image.files / target.lstrip("/")
        if not volume.exists() and covered.exists():
            run("cp", "--archive", covered, volume)
        volume.mkdir(mode=0o755, exist_ok=True)
        return volume

    def down(self) -> None:
        """Stops and removes the containers, and keeps the volumes."""
        for name in list(self.containers):
            if status := self.containers[name].stop():
                raise Failure(f"{name} has stopped with status {status}")
        self.close()

    def close(self) -> None:
        while self.containers:
            self.containers.popitem()[1].stop(signal.SIGKILL)
        self.network.close()

    def _source(self, mount: dict[str, Any]) -> Path:
        if mount["type"] == "bind":
            return Path(mount["source"]).resolve(strict=True)
        volume = self.volume(mount["source"], mount["target"])
        return Path(volume, mount.get("volume", {}).get("subpath", "")).resolve(strict=True)

    def _start_service(self, name: str, service: dict[str, Any]) -> Container:
        given = {key for key, value in service.items() if value not in [None, {"default": None}]}
        if unknown := given - IMITATED_KEYS - IGNORED_KEYS:
            raise Failure(f"the tests cannot imitate {unknown} in the service {name}")
        mounts = [Mount(self._source(each), each["target"], each.get("read_only", False)) for each in service.get("volumes", [])]
        container = self.start(name, command=service.get("command") or (), environment=service.get("environment", {}), mounts=mounts)
        for port in service.get("ports", []):
            container.endpoint.publish(port["target"], port.get("host_ip", "0.0.0.0"), int(port["published"]))
        return container
