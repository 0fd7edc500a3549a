"""Starts clusters of each system on 127.0.0.1. Apart from addresses and replicas, the systems have their default settings."""

import itertools
import os
import re
import shutil
import socket
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

import harness
from harness import Program, free_ports, page, wait_for

from .tools import kafka_tools, load_generator, nats_server, rabbitmq_server, run

# Any id will do.
KAFKA_CLUSTER_ID = "aGlnaHdhdGVyLXJlcG9ydA"
# An empty node may have to copy its partitions before it is ready, and its disk may be slow.
CATCH_UP_SECONDS_MAX = 600
FIRST_VOTERS = 3


@dataclass(frozen=True)
class Cluster:
    """Running servers, with their ports for each protocol."""

    pids: list[int]
    ports: dict[str, list[int]]
    profile: Path | None = None
    # Only for Highwater.
    nodes: harness.Cluster | None = None

    def addresses(self, protocol: str) -> str:
        return joined(f"127.0.0.1:{port}" for port in self.ports[protocol])

    def create_topic(self, topic: str, partitions: int, durability: str = "fsync") -> None:
        """Creates a topic with a replica on each Highwater node, and waits until its partitions have leaders."""
        assert self.nodes
        layout = ["--partitions", partitions, "--replication-factor", len(self.pids)]
        self.nodes.run("topic create", topic, *layout, f"--config=durability={durability}")
        self.nodes.wait_until_healthy()

    def cpu_seconds(self) -> float:
        """Reads the clocks that clock_getcpuclockid names on Linux. The ticks in /proc are too coarse for a reader."""
        return sum(time.clock_gettime(~pid << 3 | 2) for pid in self.pids)

    def total(self, series: str) -> float:
        """Adds up a metric of all Highwater nodes."""
        return sum(float((page(port, "metrics") or "").split(f"\n{series} ")[1].split()[0]) for port in self.ports["http"])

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
        self._clusters: list[harness.Cluster] = []
        self._numbers = itertools.count(1)

    def highwater(self, nodes: int, tls: bool = False, binary: Path | None = None) -> Cluster:
        folder = self._cluster_folder(binary)
        cluster = harness.DevCluster(folder, nodes, *["--secure"] * tls, binary=binary or self.programs / "highwater")
        self._clusters.append(cluster)
        cluster.start()
        # The topics of earlier rows would otherwise stay on the disk. An earlier version may lack the setting.
        (cluster.attempt if binary else cluster.run)("cluster set topic.undelete.ms=0")
        return Cluster(cluster.pids(), cluster.ports, cluster.profile, cluster)

    def highwater_services(
        self, nodes: int, first_launcher: Sequence[object] = (), binary: Path | None = None, zones: Zones | None = None,
    ) -> Cluster:
        """Starts each node by itself, so that the command of node 1 can have a prefix, and each node can have a zone."""
        folder = self._cluster_folder(binary)
        # An earlier version may lack the API.
        settings = {"http.api": None if binary else "true"}
        cluster = harness.Cluster(folder, nodes, settings, binary=binary or self.programs / "highwater")
        self._clusters.append(cluster)
        cluster.prefixes[1] = first_launcher
        voters = joined(f"{node}@{cluster.address('grpc', node)}" for node in cluster.nodes[:FIRST_VOTERS])
        for node in cluster.nodes:
            joining = {"cluster.first_voters": None, "cluster.seeds": cluster.address("grpc")}
            cluster.settings[node] |= {"cluster.first_voters": voters} if node <= FIRST_VOTERS else joining
        if zones:
            for node, disk, port in zip(cluster.nodes, zones.disks, self.delayed(folder.name, cluster.ports["peer"], zones.delay_ms)):
                cluster.settings[node] |= {"data.dir": disk / folder.name, "advertise.peer": f"127.0.0.1:{port}"}
        cluster.start()
        return Cluster(cluster.pids(), cluster.ports, nodes=cluster)

    def distant_highwater(self, nodes: int, delay_ms: int) -> Cluster:
        """Starts nodes that are close to each other. Their addresses for clients have a delay each way."""
        cluster = harness.Cluster(self._cluster_folder(None), nodes, binary=self.programs / "highwater")
        self._clusters.append(cluster)
        ports = {name: self.delayed(f"{cluster.folder.name}-{name}", cluster.ports[name], delay_ms) for name in ["grpc", "kafka"]}
        voters = joined(f"{node}@127.0.0.1:{port}" for node, port in zip(cluster.nodes, ports["grpc"]))
        for node in cluster.nodes:
            advertised = {f"advertise.{name}": f"127.0.0.1:{own[node - 1]}" for name, own in ports.items()}
            cluster.settings[node] |= {"cluster.first_voters": voters, **advertised}
        cluster.start()
        cluster.run("cluster set topic.undelete.ms=0")
        return Cluster(cluster.pids(), ports, nodes=cluster)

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
            jars = {"HIGHWATER_KAFKA_LIB": os.environ["HIGHWATER_KAFKA_LIB"]}
            pids.append(self._start(data, [kafka_tools(), "broker", settings], jars).pid)
        self.wait("Kafka listens", lambda: all(map(is_open, clients)))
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
        self.wait("Kafka has cleaned", lambda: any(int(end) >= below for end in offsets.findall(checkpoint.read_text())))

    def wait_for_metric(self, cluster: Cluster, name: str) -> None:
        """Waits until a metric of a single Highwater node is above 0."""
        raised = re.compile(rf"^{name}\S* [1-9]", re.MULTILINE)
        self.wait(f"{name} is above 0", lambda: raised.search(page(cluster.ports["http"][0], "metrics") or ""))

    def restart_last(self) -> float:
        """Stops and starts the single Highwater node that was started last. Returns the seconds until it is ready."""
        node = self._clusters[-1]
        assert isinstance(node, harness.DevCluster)
        node.stop()
        began = time.monotonic()
        node.start_until_banner()
        return time.monotonic() - began

    def restart_empty(self, cluster: Cluster, node: int) -> None:
        """Stops a node of `highwater_services`, and starts it with the same settings and an empty data directory."""
        assert cluster.nodes
        cluster.nodes.stop_node(node)
        shutil.rmtree(cluster.nodes.data(node))
        self.start_again(cluster, node)

    def crash(self, cluster: Cluster, node: int) -> float:
        """Kills a node of `highwater_services`, and starts it again. Returns the seconds until it is ready."""
        assert cluster.nodes
        cluster.nodes.kill_node(node)
        began = time.monotonic()
        self.start_again(cluster, node)
        return time.monotonic() - began

    def command_line(self, cluster: Cluster, *arguments: object) -> str:
        """Runs a command of `highwater` against a cluster without TLS."""
        return run(self.programs / "highwater", *arguments, f"--server={cluster.addresses('grpc')}")

    def start_client(self, name: str, command: Sequence[object]) -> Program:
        """Starts a program that ends with the servers. Its standard output has a file of its own."""
        self._running.append(Program(name, command, self.folder, output=self.folder / f"{name}.out"))
        return self._running[-1]

    def delayed(self, system: str, ports: Sequence[int], delay_ms: int) -> list[int]:
        """Returns for each port another one, which reaches it with a delay in both directions."""
        links = self._start(self._new_folder(f"links-{system}"), [load_generator("link-delay"), f"-by={delay_ms}ms", *ports])
        self._wait_for_line([links], "ports:")
        return [int(port) for port in links.printed().split()[1:]]

    def wait(self, what: str, has_happened: Callable[[], object], poll_seconds: float = 0.1) -> None:
        wait_for(what, has_happened, watching=self, poll_seconds=poll_seconds)

    def check(self) -> None:
        """Fails if a program has ended by itself."""
        for program in self._running:
            program.check()
        for cluster in self._clusters:
            cluster.check()

    def stop(self) -> None:
        """Stops all servers, and deletes their data."""
        while self._clusters:
            cluster = self._clusters.pop()
            cluster.close()
            for node in cluster.nodes:
                shutil.rmtree(cluster.folder / f"node-{node}", ignore_errors=True)
        while self._running:
            program = self._running.pop()
            # A Kafka broker cannot shut down once its controllers have no majority. The others have processes to stop.
            if program.name.startswith("kafka"):
                program.kill()
            else:
                program.stop()
        shutil.rmtree(self._data, ignore_errors=True)

    def start_again(self, cluster: Cluster, node: int) -> None:
        assert cluster.nodes
        cluster.nodes.start_node(node)
        cluster.nodes.wait_until_ready(node, CATCH_UP_SECONDS_MAX)
        cluster.pids[:] = cluster.nodes.pids()

    def _cluster_folder(self, baseline: Path | None) -> Path:
        return self.folder / f"{'baseline' if baseline else 'highwater'}-{next(self._numbers)}"

    def _new_folder(self, name: str, disk: Path | None = None) -> Path:
        folder = (disk or self._data) / name
        folder.mkdir(parents=True)
        return folder

    def _start(self, data: Path, command: Sequence[object], environment: Mapping[str, object] = {}) -> Program:
        self._running.append(Program(data.name, command, self.folder, environment=environment))
        return self._running[-1]

    def _wait_for_line(self, programs: Sequence[Program], text: str) -> None:
        for program in programs:
            self.wait(f"{program.name} prints {text!r}", lambda: text in program.printed())


def joined(parts: Iterable[object]) -> str:
    return ",".join(map(str, parts))


def write_settings(path: Path, settings: Mapping[str, object]) -> Path:
    path.write_text("".join(f"{name} = {value}\n" for name, value in settings.items()))
    return path


def is_open(port: int) -> bool:
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", port)) == 0
