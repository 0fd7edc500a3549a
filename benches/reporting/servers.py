"""Starts clusters of each system on 127.0.0.1. Apart from addresses and replicas, the systems have their default settings."""

from __future__ import annotations

import json
import os
import re
import shutil
import socket
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from urllib.request import urlopen

from tool_runs.program import PATIENCE_SECONDS, Failure, Program, free_ports

from .tools import kafka_tools, load_generator, nats_server, rabbitmq_server, run

# Any id will do.
KAFKA_CLUSTER_ID = "aGlnaHdhdGVyLXJlcG9ydA"
# The ports of `highwater dev`, relative to a node's first one.
PORT_OFFSETS = {"grpc": 0, "http": 2, "kafka": 3, "amqp": 4}
PORTS_PER_NODE = 10
# An empty node may have to copy its partitions before it is ready, and its disk may be slow.
CATCH_UP_SECONDS_MAX = 600
# `kafka_tools` sets these for the rest of the report, and `highwater serve` refuses them as unknown settings.
WITHOUT_KAFKA_VARIABLES = ["env", "-u", "HIGHWATER_KAFKA_LIB", "-u", "HIGHWATER_KAFKA_VERSION"]


@dataclass(frozen=True)
class Cluster:
    """Running servers, with their ports for each protocol."""

    pids: list[int]
    ports: dict[str, list[int]]
    profile: Path | None = None
    # Only `highwater_services` names the data directories.
    data: list[Path] = field(default_factory=list)

    def addresses(self, protocol: str) -> str:
        return joined(f"127.0.0.1:{port}" for port in self.ports[protocol])

    def cpu_seconds(self) -> float:
        stats = [Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split() for pid in self.pids]
        return sum(int(stat[11]) + int(stat[12]) for stat in stats) / os.sysconf("SC_CLK_TCK")

    def total(self, series: str) -> float:
        """Adds up a metric of all Highwater nodes."""
        def of_node(port: int) -> float:
            with urlopen(f"http://127.0.0.1:{port}/metrics", timeout=10) as response:
                return float(response.read().decode().split(f"\n{series} ")[1].split()[0])

        return sum(map(of_node, self.ports["http"]))

    def private_mebibytes(self) -> float:
        statuses = "".join(Path(f"/proc/{pid}/status").read_text() for pid in self.pids)
        return sum(map(int, re.findall(r"RssAnon:\s+(\d+)", statuses))) / 1024


@dataclass(frozen=True)
class Zones:
    """Sets the nodes of a cluster apart: each stores its data on one of `disks`, and their links have a delay each way."""

    disks: Sequence[Path]
    delay_ms: int


class Servers:
    """The servers of one table. Their logs are in `folder`."""

    def __init__(self, programs: Path, folder: Path, baseline: Path | None = None) -> None:
        self.baseline = baseline
        self.programs = programs
        self.folder = folder
        self._data = folder / "data"
        self._running: list[Program] = []

    def highwater(self, nodes: int, tls: bool = False, binary: Path | None = None) -> Cluster:
        name, binary = "baseline" if binary else "highwater", binary or self.programs / "highwater"
        data = self._new_folder(f"{name}-{nodes}{'-tls' * tls}")
        command = [binary, "dev", "--data", data]
        if nodes == 1 and not tls:
            ports = {protocol: [port] for protocol, port in zip(PORT_OFFSETS, free_ports(len(PORT_OFFSETS)))}
            node = self._start(data, [*command, "--port=0", *(f"--{name}-port={port}" for name, [port] in ports.items())])
            self._wait_for_line([node], "Ctrl-C")
            cluster = Cluster([node.pid], ports)
        else:
            self._wait_for_line([self._start(data, [*command, "--port=0", "--nodes", nodes, *["--secure"] * tls])], "Ctrl-C")
            first = json.loads((data / "cluster.json").read_text())["port"]
            firsts = range(first, first + nodes * PORTS_PER_NODE, PORTS_PER_NODE)
            cluster = Cluster(
                [int(lock.read_text()) for lock in data.glob("node-*/lock")],
                {protocol: [port + offset for port in firsts] for protocol, offset in PORT_OFFSETS.items()},
                data / "secrets/admin.toml" if tls else None,
            )
        # The topics of earlier rows would otherwise stay on the disk. An earlier version may lack the setting.
        access = f"--profile={cluster.profile}" if tls else f"--server={cluster.addresses('grpc')}"
        if name == "highwater":
            run(binary, "cluster", "set", "topic.undelete.ms=0", access)
        return cluster

    def highwater_services(
        self, nodes: int, first_launcher: Sequence[object] = (), binary: Path | None = None, zones: Zones | None = None,
        feature_level_max: int | None = None,
    ) -> Cluster:
        """Starts each node by itself, so that the command of node 1 can have a prefix, and each node can have a zone."""
        system, binary = "baseline" if binary else "highwater", binary or self.programs / "highwater"
        listeners, pids = [*PORT_OFFSETS, "peer"], []
        # An earlier version may lack the option.
        http_api = ["--http-api"] if system == "highwater" else []
        held = [f"--cluster-feature-level-max={feature_level_max}"] if feature_level_max else []
        system += "-held" * len(held)
        free = free_ports(nodes * len(listeners))
        ports = {name: free[place::len(listeners)] for place, name in enumerate(listeners)}
        voters = joined(f"{node}@127.0.0.1:{port}" for node, port in enumerate(ports["grpc"], 1))
        advertised = self.delayed(system, ports["peer"], zones.delay_ms) if zones else ports["peer"]
        folders = [self._new_folder(f"{system}-node-{place + 1}", zones.disks[place] if zones else None) for place in range(nodes)]
        for node, data in enumerate(folders, 1):
            pids.append(self._start(data, [
                *(first_launcher if node == 1 else []), *WITHOUT_KAFKA_VARIABLES,
                binary, "serve", "--node-id", node, "--data-dir", data, *http_api, *held,
                "--cluster-first-voters", voters, *(f"--listen-{name}=127.0.0.1:{ports[name][node - 1]}" for name in listeners),
                f"--advertise-peer=127.0.0.1:{advertised[node - 1]}",
            ]).pid)
        self.wait("the nodes to be ready", lambda: all(map(is_ready, ports["http"])))
        cluster = Cluster(pids, ports, data=folders)
        run(binary, "cluster", "status", "--wait=healthy", f"--server={cluster.addresses('grpc')}")
        return cluster

    def kafka(self, nodes: int, zones: Zones | None = None) -> Cluster:
        ports, pids = free_ports(3 * nodes), []
        clients, controllers, peers = ports[:nodes], ports[nodes:2 * nodes], ports[2 * nodes:]
        advertised = self.delayed("kafka", peers, zones.delay_ms) if zones else peers
        for node in range(nodes):
            data = self._new_folder(f"kafka-{nodes}-{node}")
            values: dict[str, object] = {
                "node.id": node,
                "process.roles": "broker,controller",
                "listeners": f"PLAINTEXT://127.0.0.1:{clients[node]},CONTROLLER://127.0.0.1:{controllers[node]}",
                "controller.listener.names": "CONTROLLER",
                "controller.quorum.voters": joined(f"{voter}@127.0.0.1:{port}" for voter, port in enumerate(controllers)),
                "log.dirs": data / "log",
                "offsets.topic.replication.factor": nodes,
                # These shorten only the time before a measurement.
                "log.cleaner.backoff.ms": 500,
                "log.segment.delete.delay.ms": 1000,
                "group.initial.rebalance.delay.ms": 0,
            }
            if zones:
                values |= {
                    "listeners": f"{values['listeners']},PEER://127.0.0.1:{peers[node]}",
                    "advertised.listeners": f"PLAINTEXT://127.0.0.1:{clients[node]},PEER://127.0.0.1:{advertised[node]}",
                    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,PEER:PLAINTEXT",
                    "inter.broker.listener.name": "PEER",
                    "min.insync.replicas": nodes // 2 + 1,
                    "log.dirs": self._new_folder(data.name, zones.disks[node]),
                    # In production, the controllers do not share the brokers' disks.
                    "metadata.log.dir": data / "metadata",
                }
            settings = write_settings(data / "server.properties", values)
            run(kafka_tools(), "format", "--cluster-id", KAFKA_CLUSTER_ID, "--config", settings)
            pids.append(self._start(data, [kafka_tools(), "broker", settings]).pid)
        self.wait("Kafka to listen", lambda: all(map(is_open, clients)))
        return Cluster(pids, {"kafka": clients})

    def nats(self, nodes: int) -> Cluster:
        ports, started = free_ports(2 * nodes), []
        routes = [f"nats://127.0.0.1:{port}" for port in ports[nodes:]]
        for node in range(nodes):
            data = self._new_folder(f"nats-{nodes}-{node}")
            command = [nats_server(), "--jetstream", "--store_dir", data, "--addr", "127.0.0.1", "--port", ports[node]]
            if nodes > 1:
                command += ["--name", data.name, "--cluster_name", "report", "--cluster", routes[node], "--routes", joined(routes)]
            started.append(self._start(data, command))
        self._wait_for_line(started, "Server is ready" if nodes == 1 else "metadata leader")
        return Cluster([server.pid for server in started], {"nats": ports[:nodes]})

    def rabbitmq(self, nodes: int) -> Cluster:
        server, home, pids = rabbitmq_server(), self._new_folder("epmd"), []
        epmd_port, *ports = free_ports(1 + 2 * nodes)
        # Erlang's name server. If RabbitMQ started it, it would outlive the report.
        erlang = {"HOME": home, "ERL_EPMD_ADDRESS": "127.0.0.1", "ERL_EPMD_PORT": epmd_port}
        self._start(home, ["epmd"], erlang)
        names = [f"rabbitmq-{node}" for node in range(nodes)]
        for node, name in enumerate(names):
            data = self._new_folder(name)
            settings = write_settings(data / "rabbitmq.conf", {
                "listeners.tcp.1": f"127.0.0.1:{ports[node]}",
                "distribution.listener.interface": "127.0.0.1",
                **{f"cluster_formation.classic_config.nodes.{peer}": f"{names[peer]}@localhost" for peer in range(node + 1)},
            })
            variables = {
                "NODENAME": f"{name}@localhost", "DIST_PORT": ports[nodes + node], "CONFIG_FILE": settings, "LOGS": "-",
                "MNESIA_BASE": data, "LOG_BASE": data, "PID_FILE": data / "pid", "ENABLED_PLUGINS_FILE": data / "plugins",
            }
            started = self._start(data, [server], erlang | {f"RABBITMQ_{key}": value for key, value in variables.items()})
            self._wait_for_line([started], "Server startup complete")
            pids.append(int((data / "pid").read_text()))
        # A node that finds no peers starts a cluster of its own, whose queues have a single replica.
        for name in names[1:]:
            self._wait_for_line([self._running[-nodes]], f"rabbit on node '{name}@localhost' up")
        return Cluster(pids, {"amqp": ports[:nodes]})

    def wait_for_kafkas_cleaner(self, topic: str, below: int) -> None:
        """Waits until a single broker's cleaner has reached an offset. Requests would cost the broker CPU time."""
        checkpoint = self._data / "kafka-1-0/log/cleaner-offset-checkpoint"
        offsets = re.compile(rf"^{topic} 0 (\d+)$", re.MULTILINE)
        self.wait("Kafka's cleaner", lambda: any(int(end) >= below for end in offsets.findall(checkpoint.read_text())))

    def wait_for_metric(self, cluster: Cluster, name: str) -> None:
        """Waits until a metric of a single Highwater node is above 0."""
        def is_raised() -> bool:
            with urlopen(f"http://{cluster.addresses('http')}/metrics", timeout=10) as response:
                return bool(re.search(rf"^{name}\S* [1-9]", response.read().decode(), re.MULTILINE))

        self.wait(name, is_raised)

    def restart_last(self) -> float:
        """Stops and starts the single Highwater node that was started last. Returns the seconds until it is ready."""
        node = self._running[-1]
        node.stop()
        node.log.unlink()
        began = time.monotonic()
        node.start()
        self.wait("the node to start", lambda: "Ctrl-C" in node.log.read_text(), poll_seconds=0.002)
        return time.monotonic() - began

    def restart_empty(self, cluster: Cluster, node: int) -> None:
        """Stops a node of `highwater_services`, and starts it with the same settings and an empty data directory."""
        program = self._program_of(cluster, node)
        program.stop()
        shutil.rmtree(cluster.data[node - 1])
        cluster.data[node - 1].mkdir()
        self._start_again(program, cluster, node)

    def crash(self, cluster: Cluster, node: int) -> float:
        """Kills a node of `highwater_services`, and starts it again. Returns the seconds until it is ready."""
        program = self._program_of(cluster, node)
        program.kill()
        began = time.monotonic()
        self._start_again(program, cluster, node)
        return time.monotonic() - began

    def command_line(self, cluster: Cluster, *arguments: object) -> str:
        """Runs a command of `highwater` against a cluster without TLS."""
        return run(self.programs / "highwater", *arguments, f"--server={cluster.addresses('grpc')}")

    def start_client(self, name: str, command: Sequence[object]) -> Program:
        """Starts a program that ends with the servers. Its standard output has a file of its own."""
        self._running.append(Program(name, command, self.folder, {}, self.folder / f"{name}.out"))
        return self._running[-1]

    def delayed(self, system: str, ports: Sequence[int], delay_ms: int) -> list[int]:
        """Returns for each port another one, which reaches it with a delay in both directions."""
        links = self._start(self._new_folder(f"links-{system}"), [load_generator("link-delay"), f"-by={delay_ms}ms", *ports])
        self._wait_for_line([links], "ports:")
        return [int(port) for port in links.log.read_text().split()[1:]]

    def wait(self, what: str, has_happened: Callable[[], bool], poll_seconds: float = 0.1, seconds: int = PATIENCE_SECONDS) -> None:
        deadline = time.monotonic() + seconds
        while not has_happened():
            self.check()
            if time.monotonic() > deadline:
                raise Failure(f"waited {seconds} s for {what}")
            time.sleep(poll_seconds)

    def check(self) -> None:
        """Fails if a program has ended by itself."""
        for program in self._running:
            program.check()

    def stop(self) -> None:
        """Stops all servers, and deletes their data."""
        while self._running:
            program = self._running.pop()
            # A Kafka broker cannot shut down once its controllers have no majority. The others have processes to stop.
            if program.name.startswith("kafka"):
                program.kill()
            else:
                program.stop()
        shutil.rmtree(self._data, ignore_errors=True)

    def _program_of(self, cluster: Cluster, node: int) -> Program:
        [program] = (program for program in self._running if program.pid == cluster.pids[node - 1])
        return program

    def _start_again(self, program: Program, cluster: Cluster, node: int) -> None:
        program.start()
        cluster.pids[node - 1] = program.pid
        self.wait("the node to be ready", lambda: is_ready(cluster.ports["http"][node - 1]), 0.01, CATCH_UP_SECONDS_MAX)

    def _new_folder(self, name: str, disk: Path | None = None) -> Path:
        folder = (disk or self._data) / name
        folder.mkdir(parents=True)
        return folder

    def _start(self, data: Path, command: Sequence[object], environment: Mapping[str, object] | None = None) -> Program:
        variables = {name: str(value) for name, value in (environment or {}).items()}
        # The log of an earlier server with this name would make this one look ready.
        (self.folder / f"{data.name}.log").unlink(missing_ok=True)
        self._running.append(Program(data.name, command, self.folder, variables))
        return self._running[-1]

    def _wait_for_line(self, programs: Sequence[Program], text: str) -> None:
        for program in programs:
            self.wait(f"{program.name} to print {text!r}", lambda: text in program.log.read_text(errors="replace"))


def joined(parts: Iterable[object]) -> str:
    return ",".join(map(str, parts))


def write_settings(path: Path, settings: Mapping[str, object]) -> Path:
    path.write_text("".join(f"{name} = {value}\n" for name, value in settings.items()))
    return path


def is_ready(http_port: int) -> bool:
    try:
        with urlopen(f"http://127.0.0.1:{http_port}/readyz", timeout=10):
            return True
    except OSError:
        return False


def is_open(port: int) -> bool:
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", port)) == 0
