"""Starts buckets, and clusters that use them, on 127.0.0.1. The benchmarks use this too."""

from __future__ import annotations

import json
import shutil
import subprocess
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any
from urllib.request import urlopen

from tool_runs.program import Failure, Program, free_ports

KEYS = {"AWS_ACCESS_KEY_ID": "access-key-of-the-test", "AWS_SECRET_ACCESS_KEY": "secret/key+of-the-test"}
PROTOCOLS = ["grpc", "peer", "http", "kafka", "amqp"]
PATIENCE_SECONDS = 120


def wait_for(what: str, has_happened: Callable[[], object], seconds: float = PATIENCE_SECONDS) -> None:
    deadline = time.monotonic() + seconds
    while not has_happened():
        if time.monotonic() > deadline:
            raise Failure(f"waited {seconds} s until {what}")
        time.sleep(0.05)


def page(port: int, path: str) -> str | None:
    with suppress(OSError), urlopen(f"http://127.0.0.1:{port}/{path}", timeout=10) as response:
        return str(response.read().decode())
    return None


class Directory:
    """A bucket that is a directory. It is down while it has another name."""

    def __init__(self, folder: Path) -> None:
        self.root = folder / "store/bucket"
        self.root.mkdir(parents=True)
        self.url = self.root.as_uri()

    def objects(self, pattern: str) -> list[Path]:
        """MinIO has a folder for each object."""
        return sorted(self.root.glob(f"**/{pattern}"))

    def stop(self) -> None:
        with suppress(FileNotFoundError):
            self.root.rename(self.root.with_name("away"))

    def start(self) -> None:
        # A write that had already begun may have created the directory again.
        shutil.copytree(self.root.with_name("away"), self.root, dirs_exist_ok=True)
        shutil.rmtree(self.root.with_name("away"))


class Minio(Directory):
    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        [self.port] = free_ports(1)
        self.url = f"s3://bucket/folder?endpoint=http://127.0.0.1:{self.port}"
        user, password = KEYS.values()
        settings = {"MINIO_ROOT_USER": user, "MINIO_ROOT_PASSWORD": password, "MINIO_UPDATE": "off", "MINIO_BROWSER": "off"}
        command = ["minio", "server", "--address", f"127.0.0.1:{self.port}", "--certs-dir", folder / "certs", self.root.parent]
        self.server = Program("minio", command, folder, settings)
        self._wait_until_ready()

    def stop(self) -> None:
        self.server.kill()

    def start(self) -> None:
        self.server.start()
        self._wait_until_ready()

    def _wait_until_ready(self) -> None:
        wait_for("MinIO is ready", lambda: page(self.port, "minio/health/cluster") is not None)


class Nodes:
    """A cluster with one node for each `storage.url`. An empty one means no bucket."""

    def __init__(self, binary: Path, folder: Path, urls: list[str], **variables: str) -> None:
        folder.mkdir()
        self.binary, self.folder, ports = binary, folder, free_ports(len(PROTOCOLS) * len(urls))
        self.ports = {protocol: ports[place :: len(PROTOCOLS)] for place, protocol in enumerate(PROTOCOLS)}
        voters = ",".join(f"{node}@127.0.0.1:{port}" for node, port in enumerate(self.ports["grpc"], 1))
        self.programs: list[Program] = []
        for node, url in enumerate(urls, 1):
            listeners = [f"--listen-{protocol}=127.0.0.1:{self.ports[protocol][node - 1]}" for protocol in PROTOCOLS]
            command = [binary, "serve", f"--node-id={node}", f"--data-dir={folder}/{node}", f"--cluster-first-voters={voters}"]
            settings = KEYS | {"HIGHWATER_STORAGE_URL": url, "HIGHWATER_NODE_RACK": f"rack-{node}"} | variables
            self.programs.append(Program(f"node-{node}", command + listeners, folder, settings))

    def addresses(self, protocol: str) -> str:
        return ",".join(f"127.0.0.1:{port}" for port in self.ports[protocol])

    def attempt(self, line: str, lines: str = "") -> subprocess.CompletedProcess[str]:
        command = [str(self.binary), f"--server={self.addresses('grpc')}", *line.split()]
        return subprocess.run(command, input=lines, capture_output=True, text=True, timeout=5 * PATIENCE_SECONDS, check=False)

    def run(self, line: str, lines: str = "") -> str:
        done = self.attempt(line, lines)
        if done.returncode != 0:
            raise Failure(f"{line}: {done.stdout[-2000:]}{done.stderr}")
        return done.stdout

    def json(self, line: str) -> Any:
        return json.loads(self.run(f"{line} --output json"))

    def status(self) -> Any:
        return json.loads(self.attempt("cluster status --output json").stdout)

    def backup(self) -> Any:
        return self.status()["backup"]

    def wait_until_healthy(self) -> None:
        for program, port in zip(self.programs, self.ports["http"]):
            def is_ready() -> bool:
                program.check()
                return page(port, "readyz") is not None

            wait_for(f"{program.name} is ready", is_ready)
        self.run(f"cluster status --wait healthy --timeout {PATIENCE_SECONDS}s")

    def local_bytes(self, node: int | str = "*") -> int:
        while True:
            with suppress(FileNotFoundError):
                return sum(file.stat().st_size for file in self.folder.glob(f"{node}/topics/**/*.log"))

    def replace(self, node: int) -> None:
        """Gives a node an empty disk, and waits until it has caught up."""
        self.programs[node - 1].kill()
        shutil.rmtree(self.folder / str(node))
        wait_for("the node may be replaced", lambda: self.attempt(f"node replace {node} --yes").returncode == 0)
        self.programs[node - 1].start()
        self.wait_until_healthy()

    def destroy(self) -> None:
        for program in self.programs:
            program.kill()
        for node in range(1, len(self.programs) + 1):
            shutil.rmtree(self.folder / str(node), ignore_errors=True)

    def start(self) -> None:
        for program in self.programs:
            program.start()
        self.wait_until_healthy()
