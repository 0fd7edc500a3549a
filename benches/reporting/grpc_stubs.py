"""Python's generated gRPC stubs beside confluent-kafka and beside our package, on the same three nodes."""

import json
import sys
from collections.abc import Iterator
from pathlib import Path
from statistics import median
from typing import NamedTuple

from harness import install, installed

from .measurement import heading, order_of_turns, rounded, row, spread, wait_until_quiet
from .servers import Servers
from .tools import BENCHES, run

RECORDS, PARTITIONS = 200_000, 12
CONFLUENT_KAFKA_VERSION = "2.16.2"
# The loads of python_load.py.
STUBS = {"write": "`Write`, 500 records", "poll": "`Poll`, 500 records", "poll_default": "`Poll`, default settings"}
CONFLUENT_KAFKA = {
    "produce_alike": "flushes after 500 records", "produce": "`linger.ms=100`",
    "consume_alike": "fetches and commits 500 records", "consume": "default fetch sizes and commits",
}
PACKAGE = {"write_from_500_tasks": "single `write` calls of 500 tasks", "write_from_2000_tasks": "single `write` calls of 2,000 tasks"}
# The rows, by their topic. All readers get the same batches.
COMPARISONS = {
    "written": [("write", "produce_alike"), ("write", "produce")],
    "read": [("poll", "consume_alike"), ("poll", "consume"), ("poll_default", "consume")],
}


class Cost(NamedTuple):
    """Time for each record."""

    client_us: float
    nodes_us: float
    wall_us: float


def grpc_stubs(servers: Servers, rounds: int) -> Iterator[str]:
    python, cluster = python_with_stubs(), servers.highwater(3)

    def cost(load: str, topic: str) -> Cost:
        protocol = "grpc" if load in STUBS else "kafka"
        wait_until_quiet([cluster])
        printed = run(python, BENCHES / "load/python_load.py", load, cluster.addresses(protocol), topic, RECORDS, *cluster.pids)
        return Cost(**json.loads(printed))

    for topic in COMPARISONS:
        run(servers.programs / "highwater", "topic", "create", topic, "--partitions", PARTITIONS, "--replication-factor=3",
            f"--server={cluster.addresses('grpc')}")
        cost("write", topic)
    # The first group makes the cluster create its coordinators.
    cost("poll", "read")
    yield heading(
        "call", "confluent-kafka", "records per client CPU second", "to confluent-kafka",
        "nodes' CPU time per record", "to Kafka's protocol",
    )
    for topic, pairs in COMPARISONS.items():
        loads = sorted({load for pair in pairs for load in pair})
        orders = [[loads[place] for place in order_of_turns(len(loads), number)] for number in range(rounds)]
        turns = [{load: cost(load, topic) for load in order} for order in orders]
        for ours, theirs in pairs:
            yield row(
                STUBS[ours], CONFLUENT_KAFKA[theirs],
                rounded(median(1e6 / turn[ours].client_us for turn in turns)),
                spread([turn[theirs].client_us / turn[ours].client_us for turn in turns]),
                f"{rounded(median(turn[ours].nodes_us for turn in turns))} µs",
                spread([turn[ours].nodes_us / turn[theirs].nodes_us for turn in turns]),
            )


def python_package(servers: Servers, rounds: int) -> Iterator[str]:
    python, cluster = python_with_stubs(), servers.highwater(3)
    cluster.create_topic("written", PARTITIONS)

    def rate(load: str) -> float:
        wait_until_quiet([cluster])
        printed = run(python, BENCHES / "load/python_load.py", load, cluster.addresses("grpc"), "written", RECORDS, *cluster.pids)
        return 1e6 / Cost(**json.loads(printed)).wall_us

    loads = ["write", *PACKAGE]
    rate("write")
    turns = [{loads[place]: rate(loads[place]) for place in order_of_turns(len(loads), number)} for number in range(rounds)]
    yield heading("load", "records/s", "to the stub")
    yield row("the stub, 500 records in each `Write`", rounded(median(turn["write"] for turn in turns)), "")
    for load, title in PACKAGE.items():
        yield row(title, rounded(median(turn[load] for turn in turns)), spread([turn[load] / turn["write"] for turn in turns]))


def python_with_stubs() -> Path:
    """Returns a Python with confluent-kafka, pika and aio-pika, and the package and the stubs of this checkout."""
    package, protos = BENCHES.parent / "clients/python", BENCHES.parent / "proto"
    requirements = package / "requirements-dev.txt"
    others = [f"confluent-kafka=={CONFLUENT_KAFKA_VERSION}", "pika==1.5.2", "aio-pika==10.2.11"]
    folder = installed(f"benches/{'-'.join(others).replace('==', '-')}", [requirements], lambda folder: [
        [sys.executable, "-m", "venv", folder],
        [folder / "bin/pip", "install", "--requirement", requirements, *others],
    ])
    protoc = [folder / "bin/python", "-m", "grpc_tools.protoc", f"--proto_path={protos}", "--python_out=.", "--grpc_python_out=."]
    install([*protoc, *protos.glob("highwater/v1/*.proto")], next(folder.glob("lib/*/site-packages")))
    install([folder / "bin/pip", "install", "--no-deps", package], folder)
    return folder / "bin/python"
