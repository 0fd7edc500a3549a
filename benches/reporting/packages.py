"""Each client package beside its language's clients for Kafka and RabbitMQ, on the same three nodes and with default settings."""

import json
import os
import shutil
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from statistics import median

from harness import install

from .grpc_stubs import python_with_stubs
from .lengths import Lengths
from .measurement import SIZES, heading, order_of_turns, rounded, row, spread, wait_until_quiet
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

# Runs a client on a topic, and returns what it has printed.
Load = Callable[[str], str]
# The figures of each client in each round. The last client is the other system's.
Rounds = list[list[dict[str, float]]]


def packages(servers: Servers, lengths: Lengths) -> Iterator[str]:
    cluster = servers.highwater(3)
    yield heading("package", "load", "figure", "ours", "Kafka client", "ratio")
    yield from go_throughput_rows(cluster, lengths)
    for rate in LIGHT_RATES[:1] if lengths.is_short else LIGHT_RATES:
        rounds = in_turns(cluster, lengths, PARTITIONS, go_loads(cluster, lengths, "-size=100", "-rate", rate))
        yield row("Go", f"{rate:,} records/s", "median ms to the handler", *compared(rounds, 0, "p50_ms"))
    grpc, kafka = cluster.addresses("grpc"), cluster.addresses("kafka")
    python, script = python_with_stubs(), BENCHES / "load/package_load.py"
    yield from script_rows(cluster, lengths, ["Python", "Python, asyncio"], [
        [python, script, "blocking", grpc], [python, script, "asyncio", grpc], [python, script, "kafka", kafka],
    ])
    script = typescript_load("package-load.mts")
    yield from script_rows(cluster, lengths, ["TypeScript"], [["node", script, "package", grpc], ["node", script, "kafka", kafka]])
    servers.stop()
    yield from go_throughput_rows(servers.distant_highwater(3, ROUND_TRIP_MS // 2), lengths, f", {ROUND_TRIP_MS} ms away")


def package_queues(servers: Servers, lengths: Lengths) -> Iterator[str]:
    cluster = servers.highwater(3)
    yield heading("package", "callers", "figure", "ours", "RabbitMQ client", "ratio")
    grpc, amqp = cluster.addresses("grpc"), cluster.addresses("amqp")
    go, python = load_generator("package-load"), [python_with_stubs(), BENCHES / "load/queue_load.py"]
    node = ["node", typescript_load("queue-load.mts")]
    for callers, messages in ({64: 100} if lengths.is_short else MESSAGES).items():
        in_go = [go, "-size=100", "-callers", callers, "-messages", messages]
        name, ours, theirs = ("Python", "blocking", "pika") if callers == 1 else ("Python, asyncio", "asyncio", "aio-pika")
        pairs = {
            "Go": [with_topic([*in_go, "-grpc", grpc, "-topic"]), with_topic([*in_go, "-amqp", amqp, "-topic"])],
            name: [with_topic([*python, *client], messages, callers) for client in [(ours, grpc), (theirs, amqp)]],
            "TypeScript": [with_topic([*node, *client], messages, callers) for client in [("package", grpc), ("amqplib", amqp)]],
        }
        for name, loads in pairs.items():
            rounds = in_turns(cluster, lengths, None, loads)
            yield row(name, callers, "put/s", *compared(rounds, 0, "put_rate"))
            yield row(name, callers, f"handled/s, of {messages:,}", *compared(rounds, 0, "work_rate"))


def go_loads(cluster: Cluster, lengths: Lengths, *options: object) -> list[Load]:
    times = ["-warm-up=0", "-for=100ms"] if lengths.is_short else []
    program = [load_generator("package-load"), *times, *options]
    return [with_topic([*program, f"-{protocol}", cluster.addresses(protocol), "-topic"]) for protocol in ["grpc", "kafka"]]


def go_throughput_rows(cluster: Cluster, lengths: Lengths, remark: str = "") -> Iterator[str]:
    for partitions, size in GO_LOADS[:1] if lengths.is_short else GO_LOADS:
        rounds = in_turns(cluster, lengths, partitions, go_loads(cluster, lengths, "-size", size))
        load = f"{SIZES[size]} to {partitions} partition{'s' * (partitions > 1)}{remark}"
        yield row("Go", load, "read/s", *compared(rounds, 0, "rate"))


def script_rows(cluster: Cluster, lengths: Lengths, names: Sequence[str], commands: Sequence[Sequence[object]]) -> Iterator[str]:
    for size, records in ({100: 100} if lengths.is_short else RECORDS).items():
        rounds = in_turns(cluster, lengths, PARTITIONS, [with_topic(command, records, size) for command in commands])
        for place, name in enumerate(names):
            yield row(name, SIZES[size], "written/s", *compared(rounds, place, "write_rate"))
            yield row(name, SIZES[size], "read/s", *compared(rounds, place, "read_rate"))


def with_topic(command: Sequence[object], *rest: object) -> Load:
    return lambda topic: run(Path(str(command[0])), *command[1:], topic, *rest)


def in_turns(cluster: Cluster, lengths: Lengths, partitions: int | None, loads: Sequence[Load]) -> Rounds:
    """Each turn has a new topic, or without partitions a new queue."""
    def turn(load: Load) -> dict[str, float]:
        assert cluster.nodes
        topic = f"load-{time.monotonic_ns()}"
        if partitions:
            cluster.create_topic(topic, partitions)
        else:
            cluster.nodes.run("queue create", topic)
            cluster.nodes.wait_until_healthy()
        os.sync()
        wait_until_quiet([cluster])
        figures: dict[str, float] = json.loads(load(topic))
        cluster.nodes.run("topic delete" if partitions else "queue delete", topic, "--yes")
        return figures

    rounds: Rounds = []
    for number in range(1 if lengths.is_short else lengths.rounds):
        figures = {place: turn(loads[place]) for place in order_of_turns(len(loads), number)}
        rounds.append([figures[place] for place in range(len(loads))])
    return rounds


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
