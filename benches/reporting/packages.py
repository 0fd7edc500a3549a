"""Each client package beside its language's clients for Kafka and RabbitMQ, with default settings."""

import json
import os
import shutil
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from statistics import median
from typing import NamedTuple

from harness import install

from .busy_partitions import warm_clusters
from .grpc_stubs import python_with_stubs
from .lengths import Lengths
from .measurement import SIZES, heading, order_of_turns, rounded, row, spread, topic_in, wait_until_quiet
from .servers import Cluster, Servers
from .tools import BENCHES, TOOLS, load_generator, run

KAFKAJS_VERSION, AMQPLIB_VERSION = "2.2.4", "2.4.6"
# Partitions, and bytes of a value.
GO_LOADS = [(1, 1024), (12, 1024), (100, 1024), (12, 100)]
LIGHT_RATES, PARTITIONS = [200, 1000, 3000], 12
# Between the clients and the nodes.
ROUND_TRIP_MS = 20
# How many messages are put, by the number of concurrent callers.
MESSAGES = {1: 2000, 64: 30_000}
# By the bytes of a value.
RECORDS = {100: 500_000, 1024: 200_000}


class Load(NamedTuple):
    """A client program and its servers. The name of a topic belongs between the two parts of its command."""

    cluster: Cluster
    command: Sequence[object]
    rest: Sequence[object] = ()


# The figures of each client in each round. The last client is the other system's.
Rounds = list[list[dict[str, float]]]


def packages(servers: Servers, lengths: Lengths) -> Iterator[str]:
    cluster = servers.highwater(3)
    yield from package_rows(cluster, cluster, lengths, "Kafka client")
    servers.stop()
    distant = servers.distant_highwater(3, ROUND_TRIP_MS // 2)
    yield from go_throughput_rows(distant, distant, lengths, f", {ROUND_TRIP_MS} ms away")


def packages_beside_kafka(servers: Servers, rounds: int) -> Iterator[str]:
    highwater, kafka = warm_clusters(servers)
    yield from package_rows(highwater, kafka, Lengths(rounds, is_short=False), "Kafka")


def package_rows(ours: Cluster, theirs: Cluster, lengths: Lengths, other_name: str) -> Iterator[str]:
    yield heading("package", "load", "figure", "ours", other_name, "ratio")
    yield from go_throughput_rows(ours, theirs, lengths)
    for rate in LIGHT_RATES[:1] if lengths.is_short else LIGHT_RATES:
        rounds = in_turns(lengths, PARTITIONS, go_loads(ours, theirs, lengths, "-size=100", "-rate", rate))
        yield row("Go", f"{rate:,} records/s", "median ms to the handler", *compared(rounds, 0, "p50_ms"))
    grpc, kafka = ours.addresses("grpc"), theirs.addresses("kafka")
    python = [python_with_stubs(), BENCHES / "load/package_load.py"]
    yield from script_rows(lengths, ["Python", "Python, asyncio"], [
        Load(ours, [*python, "blocking", grpc]), Load(ours, [*python, "asyncio", grpc]), Load(theirs, [*python, "kafka", kafka]),
    ])
    node = ["node", typescript_load("package-load.mts")]
    yield from script_rows(lengths, ["TypeScript"], [Load(ours, [*node, "package", grpc]), Load(theirs, [*node, "kafka", kafka])])


def package_queues(servers: Servers, lengths: Lengths) -> Iterator[str]:
    cluster = servers.highwater(3)
    yield heading("package", "callers", "figure", "ours", "RabbitMQ client", "ratio")
    grpc, amqp = cluster.addresses("grpc"), cluster.addresses("amqp")
    go, python = load_generator("package-load"), [python_with_stubs(), BENCHES / "load/queue_load.py"]
    node = ["node", typescript_load("queue-load.mts")]
    for callers, messages in ({64: 100} if lengths.is_short else MESSAGES).items():
        in_go, counts = [go, "-size=100", "-callers", callers, "-messages", messages], [messages, callers]
        name, ours, theirs = ("Python", "blocking", "pika") if callers == 1 else ("Python, asyncio", "asyncio", "aio-pika")
        pairs = {
            "Go": [Load(cluster, [*in_go, *client, "-topic"]) for client in [("-grpc", grpc), ("-amqp", amqp)]],
            name: [Load(cluster, [*python, *client], counts) for client in [(ours, grpc), (theirs, amqp)]],
            "TypeScript": [Load(cluster, [*node, *client], counts) for client in [("package", grpc), ("amqplib", amqp)]],
        }
        for name, loads in pairs.items():
            rounds = in_turns(lengths, None, loads)
            yield row(name, callers, "put/s", *compared(rounds, 0, "put_rate"))
            yield row(name, callers, f"handled/s, of {messages:,}", *compared(rounds, 0, "work_rate"))


def go_loads(ours: Cluster, theirs: Cluster, lengths: Lengths, *options: object) -> list[Load]:
    # In less time, a distant group may read nothing.
    times = ["-warm-up=0", "-for=1s"] if lengths.is_short else []
    program, sides = [load_generator("package-load"), *times, *options], {"grpc": ours, "kafka": theirs}
    return [Load(cluster, [*program, f"-{protocol}", cluster.addresses(protocol), "-topic"]) for protocol, cluster in sides.items()]


def go_throughput_rows(ours: Cluster, theirs: Cluster, lengths: Lengths, remark: str = "") -> Iterator[str]:
    for partitions, size in GO_LOADS[:1] if lengths.is_short else GO_LOADS:
        rounds = in_turns(lengths, partitions, go_loads(ours, theirs, lengths, "-size", size))
        load = f"{SIZES[size]} to {partitions} partition{'s' * (partitions > 1)}{remark}"
        yield row("Go", load, "read/s", *compared(rounds, 0, "rate"))


def script_rows(lengths: Lengths, names: Sequence[str], loads: Sequence[Load]) -> Iterator[str]:
    for size, records in ({100: 100} if lengths.is_short else RECORDS).items():
        rounds = in_turns(lengths, PARTITIONS, [load._replace(rest=[records, size]) for load in loads])
        for place, name in enumerate(names):
            yield row(name, SIZES[size], "written/s", *compared(rounds, place, "write_rate"))
            yield row(name, SIZES[size], "read/s", *compared(rounds, place, "read_rate"))


def in_turns(lengths: Lengths, partitions: int | None, loads: Sequence[Load]) -> Rounds:
    """Each turn has a new topic, or without partitions a new queue."""
    clusters = list({id(load.cluster): load.cluster for load in loads}.values())

    def turn(load: Load) -> dict[str, float]:
        with topic_in([load.cluster], partitions) if partitions else queue_in(load.cluster) as name:
            os.sync()
            wait_until_quiet(clusters)
            figures: dict[str, float] = json.loads(run(Path(str(load.command[0])), *load.command[1:], name, *load.rest))
        return figures

    return rounds_of(lengths, turn, loads)


def rounds_of[T](lengths: Lengths, turn: Callable[[T], dict[str, float]], clients: Sequence[T]) -> Rounds:
    rounds: Rounds = []
    for number in range(1 if lengths.is_short else lengths.rounds):
        figures = {place: turn(clients[place]) for place in order_of_turns(len(clients), number)}
        rounds.append([figures[place] for place in range(len(clients))])
    return rounds


@contextmanager
def queue_in(cluster: Cluster) -> Iterator[str]:
    assert cluster.nodes
    cluster.nodes.run("queue create", queue := f"load-{time.monotonic_ns()}")
    cluster.nodes.wait_until_healthy()
    yield queue
    cluster.nodes.run("queue delete", queue, "--yes")


def compared(rounds: Rounds, place: int, figure: str) -> list[str]:
    ours, theirs = ([turns[index][figure] for turns in rounds] for index in [place, -1])
    return [rounded(median(ours)), rounded(median(theirs)), spread([own / other for own, other in zip(ours, theirs)])]


def typescript_load(name: str) -> Path:
    """Returns a load generator, in a project with KafkaJS, amqplib and the package of this checkout."""
    folder = TOOLS / "typescript"
    shutil.rmtree(folder / "node_modules/highwater-client", ignore_errors=True)
    folder.mkdir(parents=True, exist_ok=True)
    package = BENCHES.parent / "clients/typescript"
    install([package / "tools/install"], folder)
    others = [f"kafkajs@{KAFKAJS_VERSION}", f"amqplib@{AMQPLIB_VERSION}"]
    install(["npm", "install", "--prefix", folder, "--no-save", "--install-links", package, *others], folder)
    return Path(shutil.copy(BENCHES / "load" / name, folder))
