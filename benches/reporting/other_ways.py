"""The ways in besides `send` and `consume`, each beside what a user of Kafka's protocol would take, on the same three nodes."""

import json
import os
import shutil
import subprocess
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from harness import skipped

from .grpc_stubs import python_with_stubs
from .lengths import Lengths
from .measurement import client_load, heading, kafka_load, row, wait_until_quiet
from .packages import compared, rounds_of
from .servers import Cluster, Servers
from .tools import BENCHES, run

PARTITIONS, SECONDS = 6, 2
# A title, the job of other_ways.py, its protocol, the partitions, the records, and the bytes of a value.
PYTHON_JOBS = [
    ("transactions of one record", "transactions", "grpc", PARTITIONS, 1, 300),
    ("pages copied in transactions, 300 B", "copy", "grpc", PARTITIONS, 100_000, 300),
    ("`read` of 50 records of 300 B", "read", "grpc", PARTITIONS, 50, 300),
    ("`read` of 300,000 records of 300 B", "read", "grpc", PARTITIONS, 300_000, 300),
    ("`read` of 5,000 records of 20 kB", "read", "grpc", PARTITIONS, 5000, 20_000),
    ("`history` of 10 among 1,000 records", "history", "grpc", 1, 1000, 300),
    ("`history` of 2,000 among 200,000 records", "history", "grpc", 1, 200_000, 300),
    ("`watch` of one key, a change at a time", "watch", "grpc", 1, 1, 300),
    ("`watch` of 200 keys, a change at a time", "watch", "grpc", 1, 200, 300),
    ("HTTP: a request for each record", "post", "http", PARTITIONS, 1, 300),
    ("HTTP: requests of 1,000 records", "post", "http", PARTITIONS, 1000, 300),
    ("HTTP: reading 50 records", "get", "http", PARTITIONS, 50, 300),
    ("HTTP: reading 100,000 records", "get", "http", PARTITIONS, 100_000, 300),
]
# Records, and the bytes of a value.
RUST_LOADS, FILES = [(1_000_000, 60), (20_000, 8000)], [(10, 300), (500_000, 300), (5000, 20_000)]


def other_ways(servers: Servers, lengths: Lengths) -> Iterator[str]:
    cluster = servers.highwater(3)
    yield heading("way in", "beside", "records/s", "theirs", "ratio")
    yield from python_rows(cluster, lengths)
    yield from rust_rows(servers, cluster, lengths)
    if shutil.which("kcat"):
        yield from file_rows(servers, cluster, lengths)
    else:
        print(skipped("the rows of the command line", "kcat is not installed"))


def python_rows(cluster: Cluster, lengths: Lengths) -> Iterator[str]:
    python = python_with_stubs()
    for title, job, protocol, partitions, records, size in PYTHON_JOBS:
        if lengths.is_short and records > 1000 and job != "copy":
            continue
        amounts = [min(records, 1000), size, 0] if lengths.is_short else [records, size, SECONDS]

        def turn(client: str) -> dict[str, float]:
            with new_topic(cluster, partitions, is_keyed=job in ["history", "watch"]) as topic, new_topic(cluster, partitions) as copy:
                wait_until_quiet([cluster])
                places = [cluster.addresses(client), cluster.addresses("grpc"), topic, copy]
                figures: dict[str, float] = json.loads(run(python, BENCHES / "load/other_ways.py", job, client, *places, *amounts))
            return figures

        yield row(title, "confluent-kafka", *compared(rounds_of(lengths, turn, [protocol, "kafka"]), 0, "rate"))


def rust_rows(servers: Servers, cluster: Cluster, lengths: Lengths) -> Iterator[str]:
    for records, size in [(100, 60)] if lengths.is_short else RUST_LOADS:
        def turn(is_ours: bool) -> dict[str, float]:
            with new_topic(cluster, 1) as topic:
                wait_until_quiet([cluster])
                figures: dict[str, float] = json.loads(
                    client_load(servers, topic, cluster, "--size", size, "batches", records) if is_ours
                    else kafka_load(topic, cluster, "-content=random", "-size", size, "-fill", records)
                )
            return figures

        yield row(f"the Rust producer, {size:,} B", "franz-go", *compared(rounds_of(lengths, turn, [True, False]), 0, "rate"))


def file_rows(servers: Servers, cluster: Cluster, lengths: Lengths) -> Iterator[str]:
    """The times include the start of each program."""
    source, target = servers.folder / "source.txt", servers.folder / "target.txt"
    highwater, server = servers.programs / "highwater", f"--server={cluster.addresses('grpc')}"
    kcat = ["kcat", "-q", "-b", cluster.addresses("kafka"), "-X", "enable.idempotence=true", "-t"]
    for records, size in FILES[:1] if lengths.is_short else FILES:
        source.write_text("".join(f"{os.urandom(size // 2).hex()}\n" for _ in range(records)))

        def turn(is_ours: bool) -> dict[str, float]:
            with new_topic(cluster, PARTITIONS) as topic:
                wait_until_quiet([cluster])
                write = seconds_of([highwater, "produce", topic, source, server] if is_ours else [*kcat, topic, "-P", "-l", source], target)
                read = seconds_of([highwater, "consume", topic, "--until-end", server] if is_ours else [*kcat, topic, "-C", "-e"], target)
            assert target.stat().st_size == source.stat().st_size
            return {"produce": records / write, "consume": records / read}

        rounds = rounds_of(lengths, turn, [True, False])
        for command in ["produce", "consume"]:
            yield row(f"`{command}`: {records:,} lines of {size:,} B", "kcat", *compared(rounds, 0, command))


def seconds_of(command: Sequence[object], output: Path) -> float:
    with output.open("wb") as file:
        began = time.monotonic()
        subprocess.run(list(map(str, command)), stdout=file, stderr=subprocess.DEVNULL, check=True)
        return time.monotonic() - began


@contextmanager
def new_topic(cluster: Cluster, partitions: int, is_keyed: bool = False) -> Iterator[str]:
    assert cluster.nodes
    topic = f"load-{time.monotonic_ns()}"
    cluster.nodes.run("topic create", topic, "--partitions", partitions, *["--config=keyed=true"] * is_keyed)
    cluster.nodes.wait_until_healthy()
    os.sync()
    yield topic
    cluster.nodes.run("topic delete", topic, "--yes")
