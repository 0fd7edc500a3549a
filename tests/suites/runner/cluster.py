"""Highwater nodes with the settings that a suite needs. The ports are fixed, because each suite has a network of its own."""

from __future__ import annotations

import os
import subprocess
import time
import urllib.request
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tool_runs.program import PATIENCE_SECONDS, Failure, Program

ROOT = Path(__file__).resolve().parents[3]
BINARY = Path(os.environ.get("HIGHWATER_BINARY", ROOT / "target/release/highwater")).absolute()
BOOTSTRAP = "localhost:9092"
LISTENERS = ["grpc", "peer", "http"]

# The keys are the names of deploy/highwater.toml, such as `topic.partitions`.
Settings = Mapping[str, object]


class Cluster:
    """A node for each Kafka port. `highwater dev` is not used, because it cannot give each node settings of its own."""

    def __init__(
        self, settings: Settings, kafka_ports: Sequence[int] = (9092,), node_settings: Callable[[int], Settings] = lambda _: {}
    ) -> None:
        self._kafka_ports = dict(enumerate(kafka_ports, start=1))
        self._settings = {node: {**settings, **node_settings(node)} for node in self._kafka_ports}
        self._programs: list[Program] = []

    @contextmanager
    def running(self, folder: Path) -> Iterator[None]:
        """Starts the nodes with their data and logs in a new folder. Fails at the end if a node has ended by itself."""
        folder.mkdir()
        self._folder = folder
        with ExitStack() as self._cleanup:
            for node in self._kafka_ports:
                self.start(f"node-{node}", [BINARY, "serve", *self._flags(node)])
            for node in self._kafka_ports:
                self.wait_for(f"http://{address(node, 'http')}/readyz")
            self.run("cluster", "status", "--wait", "healthy")
            yield
            self._check()

    def start(self, name: str, command: Sequence[object]) -> None:
        """Starts a program that ends with the cluster."""
        program = Program(name, command, self._folder, {})
        self._programs.append(program)
        self._cleanup.callback(program.kill)

    def wait_for(self, url: str) -> None:
        """Waits until one of the programs answers at the URL without an error."""
        deadline = time.monotonic() + PATIENCE_SECONDS
        while time.monotonic() < deadline:
            self._check()
            try:
                with urllib.request.urlopen(url, timeout=PATIENCE_SECONDS):
                    return
            except OSError:
                time.sleep(0.1)
        raise Failure(f"{url} is not ready after {PATIENCE_SECONDS} seconds")

    def run(self, *arguments: str) -> None:
        """Runs a command of highwater. The first node has the command's default address."""
        shown = " ".join(["highwater", *arguments])
        try:
            done = subprocess.run([BINARY, *arguments], capture_output=True, text=True, timeout=PATIENCE_SECONDS)
        except subprocess.TimeoutExpired:
            raise Failure(f"{shown} does not end") from None
        if done.returncode != 0:
            raise Failure(f"{shown}: {done.stderr.strip()}")

    def create_user(self, name: str, password: str) -> None:
        """Creates a user who can log in with PLAIN and SCRAM."""
        file = self._folder / f"password-{name}"
        file.write_text(password)
        self.run("user", "create", name, "--password-file", str(file))

    def _check(self) -> None:
        for program in self._programs:
            program.check()

    def _flags(self, node: int) -> list[str]:
        settings = {
            "node.id": node,
            "data.dir": self._folder / f"data-{node}",
            "cluster.first_voters": ",".join(f"{voter}@{address(voter, 'grpc')}" for voter in self._kafka_ports),
            **{f"listen.{listener}": address(node, listener) for listener in LISTENERS},
            "listen.kafka": f"127.0.0.1:{self._kafka_ports[node]}",
            "advertise.kafka": f"localhost:{self._kafka_ports[node]}",
            "topic.auto_create": "true",  # Kafka's default
            **self._settings[node],
        }
        return [f"--{name.replace('.', '-').replace('_', '-')}={value}" for name, value in settings.items()]


def address(node: int, listener: str) -> str:
    """Returns the address of a listener. Node 1 has the default ports, and each further node is ten ports higher."""
    return f"127.0.0.1:{7400 + 10 * (node - 1) + LISTENERS.index(listener)}"
