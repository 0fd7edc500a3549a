"""Each client package beside its language's Kafka client, on the same three nodes and with default settings."""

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

KAFKAJS_VERSION = "2.2.4"
# Partitions, and bytes of a value.
GO_LOADS = [(1, 1024), (12, 1024), (100, 1024), (12, 100)]
LIGHT_RATE, PARTITIONS = 1000, 12
# By the bytes of a value.
RECORDS = {100: 500_000, 1024: 200_000}

# Runs a client on a topic, and returns what it has printed.
Load = Callable[[str], str]
# The figures of each client in each round. The last client is Kafka's.
Rounds = list[list[dict[str, float]]]


def packages(servers: Servers, lengths: Lengths) -> Iterator[str]:
    cluster = servers.highwater(3)
    yield heading("package", "load", "figure", "ours", "Kafka client", "ratio")
    yield from go_rows(cluster, lengths)
    grpc, kafka = cluster.addresses("grpc"), cluster.addresses("kafka")
    python, script = python_with_stubs(), BENCHES / "load/package_load.py"
    yield from script_rows(cluster, lengths, ["Python", "Python, asyncio"], [
        [python, script, "blocking", grpc], [python, script, "asyncio", grpc], [python, script, "kafka", kafka],
    ])
    script = typescript_load()
    yield from script_rows(cluster, lengths, ["TypeScript"], [["node", script, "package", grpc], ["node", script, "kafka", kafka]])


def go_rows(cluster: Cluster, lengths: Lengths) -> Iterator[str]:
    def loads(*options: object) -> list[Load]:
        times = ["-warm-up=0", "-for=100ms"] if lengths.is_short else []
        program = [load_generator("package-load"), *times, *options]
        return [with_topic([*program, f"-{protocol}", cluster.addresses(protocol), "-topic"]) for protocol in ["grpc", "kafka"]]

    for partitions, size in GO_LOADS[:1] if lengths.is_short else GO_LOADS:
        rounds = in_turns(cluster, lengths, partitions, loads("-size", size))
        yield row("Go", f"{SIZES[size]} to {partitions} partition{'s' * (partitions > 1)}", "read/s", *compared(rounds, 0, "rate"))
    rounds = in_turns(cluster, lengths, PARTITIONS, loads("-size=100", "-rate", LIGHT_RATE))
    yield row("Go", f"{LIGHT_RATE:,} records/s", "median ms to the handler", *compared(rounds, 0, "p50_ms"))


def script_rows(cluster: Cluster, lengths: Lengths, names: Sequence[str], commands: Sequence[Sequence[object]]) -> Iterator[str]:
    for size, records in ({100: 100} if lengths.is_short else RECORDS).items():
        rounds = in_turns(cluster, lengths, PARTITIONS, [with_topic(command, records, size) for command in commands])
        for place, name in enumerate(names):
            yield row(name, SIZES[size], "written/s", *compared(rounds, place, "write_rate"))
            yield row(name, SIZES[size], "read/s", *compared(rounds, place, "read_rate"))


def with_topic(command: Sequence[object], *rest: object) -> Load:
    return lambda topic: run(Path(str(command[0])), *command[1:], topic, *rest)


def in_turns(cluster: Cluster, lengths: Lengths, partitions: int, loads: Sequence[Load]) -> Rounds:
    """Each turn has a new topic."""
    def turn(load: Load) -> dict[str, float]:
        assert cluster.nodes
        topic = f"load-{time.monotonic_ns()}"
        cluster.create_topic(topic, partitions)
        os.sync()
        wait_until_quiet([cluster])
        figures: dict[str, float] = json.loads(load(topic))
        cluster.nodes.run("topic delete", topic, "--yes")
        return figures

    rounds: Rounds = []
    for number in range(1 if lengths.is_short else lengths.rounds):
        figures = {place: turn(loads[place]) for place in order_of_turns(len(loads), number)}
        rounds.append([figures[place] for place in range(len(loads))])
    return rounds


def compared(rounds: Rounds, place: int, figure: str) -> list[str]:
    ours, theirs = ([turns[index][figure] for turns in rounds] for index in [place, -1])
    return [rounded(median(ours)), rounded(median(theirs)), spread([own / other for own, other in zip(ours, theirs)])]


def typescript_load() -> Path:
    """Returns the load generator, in a project with KafkaJS and the package of this checkout."""
    folder = TOOLS / "typescript"
    shutil.rmtree(folder / "node_modules/highwater-client", ignore_errors=True)
    folder.mkdir(parents=True, exist_ok=True)
    package = BENCHES.parent / "clients/typescript"
    install([package / "tools/install"], folder)
    install(["npm", "install", "--prefix", folder, "--no-save", "--install-links", package, f"kafkajs@{KAFKAJS_VERSION}"], folder)
    return Path(shutil.copy(BENCHES / "load/package-load.mts", folder))
