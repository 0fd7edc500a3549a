"""Nodes of the built binary on 127.0.0.1, and the command line that talks to them."""

import json
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any, Self

from .environment import BINARY, inherited_environment
from .outcome import Failure, log_tails
from .ports import BLOCK_PORTS, reserve
from .program import Program, Programs
from .waiting import PATIENCE_SECONDS, page, wait_for

# In the order of a node's ports, which is that of `highwater dev`.
PROTOCOLS = ["grpc", "peer", "http", "kafka", "amqp"]
# Longer than any --timeout that a caller gives to a command, so that the command can say what it has waited for.
COMMAND_SECONDS_MAX = 900

# The keys are the names of deploy/highwater.toml, such as `topic.partitions`. None leaves a setting out.
Settings = Mapping[str, object]


class Cluster:
    """Runs `highwater serve` for each node. Node N has its data in FOLDER/node-N, and its log in FOLDER/node-N.log.

    A `with` block starts the nodes and waits until they are healthy. At its end, it kills them and their `clients`, and fails if
    a node has panicked or has ended by itself. Changes to `settings` and `prefixes` apply when a node is started next.
    """

    def __init__(
        self, folder: Path, size: int = 1, settings: Settings = {}, *,
        binary: Path = BINARY, environment: Mapping[str, str] = {}, first_port: int | None = None,
    ) -> None:
        """Reserves ports, unless the caller chooses `first_port`. The nodes get the variables in `environment`."""
        if not binary.is_file():
            raise Failure(f"{binary} does not exist: run `cargo build --release` first, or set HIGHWATER_BINARY")
        folder.mkdir(parents=True, exist_ok=True)
        self.folder = folder
        self.binary = binary
        self.nodes = range(1, size + 1)
        self.clients = Programs(folder)
        self._environment = environment
        self._programs: dict[int, Program] = {}
        self._reservation = ExitStack()
        first = first_port or reserve(size, self._reservation)
        self.ports = {
            protocol: [first + BLOCK_PORTS * place + offset for place in range(size)]
            for offset, protocol in enumerate(PROTOCOLS)
        }
        self.settings = {node: {**self._own_settings(node), **settings} for node in self.nodes}
        # For example a command that moves the node into a cgroup.
        self.prefixes: dict[int, Sequence[object]] = {}

    def address(self, protocol: str, node: int = 1) -> str:
        return f"127.0.0.1:{self.ports[protocol][node - 1]}"

    def addresses(self, protocol: str) -> str:
        return ",".join(self.address(protocol, node) for node in self.nodes)

    def data(self, node: int = 1) -> Path:
        return Path(str(self.settings[node]["data.dir"]))

    def log(self, node: int = 1) -> str:
        return (self.folder / f"node-{node}.log").read_text(errors="replace")

    def pids(self) -> list[int]:
        return [int((self.data(node) / "lock").read_text()) for node in self.nodes]

    # Starting and ending nodes.

    def start(self) -> None:
        """Starts all nodes, none of which may be running, and waits until the cluster is healthy."""
        for node in self.nodes:
            self.start_node(node)
        self.wait_until_healthy()

    def start_node(self, node: int) -> None:
        """Starts a node that is not running. Does not wait for it, because it may need other nodes to become ready."""
        given = {name: value for name, value in self.settings[node].items() if value is not None}
        flags = [f"--{name.replace('.', '-').replace('_', '-')}={value}" for name, value in given.items()]
        self._launch(node, f"node-{node}", [*self.prefixes.get(node, []), self.binary, "serve", *flags])

    def wait_until_ready(self, node: int, seconds: float = PATIENCE_SECONDS) -> None:
        """Looks often enough that a benchmark can time a start."""
        def is_ready() -> bool:
            return page(self.ports["http"][node - 1], "readyz") is not None

        wait_for(f"node {node} is ready", is_ready, seconds, watching=self, poll_seconds=0.01)

    def wait_until_healthy(self) -> None:
        for node in self.nodes:
            self.wait_until_ready(node)
        self.run(f"cluster status --wait=healthy --timeout={PATIENCE_SECONDS}s")

    def kill_node(self, node: int) -> None:
        self._programs[node].kill()

    def stop_node(self, node: int) -> None:
        self._programs[node].stop()

    def kill(self) -> None:
        for program in self._programs.values():
            program.kill()

    def stop(self) -> None:
        """Lets all nodes shut down, one after the other."""
        for program in self._programs.values():
            program.stop()

    def check(self) -> None:
        """Fails if a node or a client has ended by itself."""
        for program in self._programs.values():
            program.check()
        self.clients.check()

    def close(self) -> None:
        """Ends the clients and the nodes, and frees their ports."""
        self.clients.kill()
        self.kill()
        self._reservation.close()

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException as error:
            self.close()
            # The caller has no cluster yet whose logs it could show.
            error.add_note(log_tails(self.folder))
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.clients.kill()
        try:
            self.check()
        finally:
            self.close()
        for node in self.nodes:
            if panics := [line for line in self.log(node).splitlines() if "panicked" in line]:
                raise Failure(f"node {node} in {self.folder}: {panics[0]}")

    # The command line. `words` are split at spaces, and `arguments` are passed as they are.

    def command(self, words: str, *arguments: object) -> list[str]:
        return [str(self.binary), self._access(), *words.split(), *map(str, arguments)]

    def attempt(self, words: str, *arguments: object, input: str = "") -> subprocess.CompletedProcess[str]:
        command = self.command(words, *arguments)
        try:
            return subprocess.run(
                command, input=input, env=inherited_environment(), capture_output=True, text=True, timeout=COMMAND_SECONDS_MAX
            )
        except subprocess.TimeoutExpired:
            raise Failure(f"{' '.join(command)} does not end") from None

    def run(self, words: str, *arguments: object, input: str = "") -> str:
        """Returns the output of a command, which must succeed."""
        done = self.attempt(words, *arguments, input=input)
        if done.returncode != 0:
            raise Failure(f"highwater {' '.join(done.args[2:])}: {done.stdout[-2000:]}{done.stderr.strip()}")
        return done.stdout

    def json(self, words: str, *arguments: object) -> Any:
        return json.loads(self.run(words, *arguments, "--output=json"))

    def create_topic(self, topic: str, partitions: int) -> None:
        """Creates a topic with a replica on each node."""
        self.run("topic create", topic, "--partitions", partitions, "--replication-factor", len(self.nodes))

    def records(self, topic: str) -> list[tuple[str, str]]:
        """Returns the keys and values of a topic. A tombstone has an empty value."""
        records = self.run("consume", topic, "--from=earliest", "--until-end", "--format=json").splitlines()
        return [(record.get("key") or "", record.get("value") or "") for record in map(json.loads, records)]

    def committed_offsets(self, group: str) -> dict[int, tuple[int | None, int | None]]:
        """Returns the committed offset and the end of each partition, for a group that reads a single topic."""
        partitions = self.json("group describe", group)["partitions"]
        return {found["partition"]: (found.get("committed_offset"), found.get("high_watermark")) for found in partitions}

    def kill_leader(self, topic: str) -> int:
        """Kills the node that leads the topic's first partition, and returns its number."""
        node: int = self.json("partition describe", f"{topic}-0")["leader_node_id"]
        self.kill_node(node)
        return node

    def _own_settings(self, node: int) -> Settings:
        return {
            "node.id": node,
            "data.dir": self.folder / f"node-{node}",
            "cluster.first_voters": ",".join(f"{voter}@{self.address('grpc', voter)}" for voter in self.nodes),
            **{f"listen.{protocol}": self.address(protocol, node) for protocol in PROTOCOLS},
        }

    def _access(self) -> str:
        return f"--server={self.addresses('grpc')}"

    def _launch(self, node: int, name: str, command: Sequence[object]) -> None:
        self._programs[node] = Program(name, command, self.folder, environment=self._environment)


class DevCluster(Cluster):
    """Runs the nodes through `highwater dev`, with options such as `--secure` instead of settings.

    A single node without TLS runs inside that command, so only `stop`, `kill` and `start` apply to it.
    """

    def __init__(self, folder: Path, size: int = 1, *options: str, binary: Path = BINARY) -> None:
        super().__init__(folder, size, binary=binary)
        self.profile = folder / "secrets/admin.toml" if "--secure" in options else None
        self._options = options

    def start(self) -> None:
        self.start_until_banner()
        self.wait_until_healthy()

    def start_until_banner(self) -> None:
        """Looks often enough that a benchmark can time the start of a single node."""
        command = [self.binary, "dev", f"--port={self.ports['grpc'][0]}", *self._options]
        if self.profile or len(self.nodes) > 1:
            self._launch(1, "dev", [*command, f"--nodes={len(self.nodes)}", f"--data={self.folder}"])
        else:
            self._launch(1, "node-1", [*command, f"--data={self.data()}"])
        wait_for("dev has started", lambda: "Ctrl-C" in self._programs[1].printed(), watching=self, poll_seconds=0.002)

    def fault(self, verb: str, node: int) -> None:
        """Runs `highwater dev kill`, `start`, `pause` or `resume`."""
        self.run("dev", verb, node, "--data", self.folder)

    def start_node(self, node: int) -> None:
        self.fault("start", node)

    def kill_node(self, node: int) -> None:
        self.fault("kill", node)

    def stop_node(self, node: int) -> None:
        raise Failure("`highwater dev` stops only all of its nodes together")

    def close(self) -> None:
        self.clients.kill()
        # The nodes of a killed `dev` would write to their folders a little longer.
        self.stop()
        super().close()

    def _access(self) -> str:
        return f"--profile={self.profile}" if self.profile else super()._access()
