"""Starts buckets, and clusters that use them, on 127.0.0.1. The benchmarks use this too."""

import json
import shutil
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from harness import BINARY, Cluster, Program, free_ports, page, wait_for

KEYS = {"AWS_ACCESS_KEY_ID": "access-key-of-the-test", "AWS_SECRET_ACCESS_KEY": "secret/key+of-the-test"}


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
        self.server = Program("minio", command, folder, environment=settings)
        self._wait_until_ready()

    def stop(self) -> None:
        self.server.kill()

    def start(self) -> None:
        self.server.start()
        self._wait_until_ready()

    def _wait_until_ready(self) -> None:
        wait_for("MinIO is ready", lambda: page(self.port, "minio/health/cluster") is not None)


class BucketCluster(Cluster):
    """A cluster with one node for each `storage.url`. An empty one means no bucket."""

    def __init__(self, folder: Path, urls: Sequence[str], variables: Mapping[str, str] = {}, binary: Path = BINARY) -> None:
        super().__init__(folder, len(urls), binary=binary, environment={**KEYS, **variables})
        for node, url in enumerate(urls, 1):
            self.settings[node] |= {"storage.url": url or None, "node.rack": f"rack-{node}"}

    def status(self) -> Any:
        """The command fails while the cluster has a problem, but still prints the status."""
        return json.loads(self.attempt("cluster status --output json").stdout)

    def backup(self) -> Any:
        return self.status()["backup"]

    def local_bytes(self) -> int:
        def sizes() -> list[int] | None:
            with suppress(FileNotFoundError):
                # An empty list would count as a failed attempt.
                return [0, *(file.stat().st_size for file in self.folder.glob("node-*/topics/**/*.log"))]
            return None

        return sum(wait_for("no segment is deleted while they are measured", sizes))

    def replace(self, node: int) -> None:
        """Gives a node an empty disk, and waits until it has caught up."""
        self.kill_node(node)
        shutil.rmtree(self.data(node))
        wait_for("the node may be replaced", lambda: self.attempt(f"node replace {node} --yes").returncode == 0)
        self.start_node(node)
        self.wait_until_healthy()

    def destroy(self) -> None:
        """Kills all nodes, and deletes their data."""
        self.kill()
        for node in self.nodes:
            shutil.rmtree(self.data(node), ignore_errors=True)
