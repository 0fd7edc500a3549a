"""What thousands of clients that wait at one node do to the messages of another queue, which pass through that node."""

import json
import time
from collections.abc import Iterator
from statistics import median

from .lengths import Lengths
from .measurement import heading, idle_target, kafka_load, queue_load, rounded, row
from .servers import Cluster, Servers
from .tools import load_generator

# The mode of `idle-state`, its name in the table, and the number of clients.
KINDS = [
    ("consumers", "AMQP consumers", 10_000), ("consumers", "AMQP consumers", 50_000),
    ("takes", "long polls of a queue", 10_000), ("fetches", "long polls of a topic", 10_000),
]
SHORT_DIVISOR = 200


def idle_clients(servers: Servers, lengths: Lengths) -> Iterator[str]:
    yield heading("idle clients", "their CPU time", "memory for each", "median of a message", "99th percentile")
    for mode, name, count in KINDS:
        count //= SHORT_DIVISOR if lengths.is_short else 1
        cluster = servers.highwater_services(3)
        kafka_load("idle", cluster, "-create")
        without = figures(cluster, lengths)
        clients = servers.start_client(f"{mode}-{count}", [load_generator("idle-state"), *idle_target(cluster), "-count", count, mode])
        servers.wait("all clients wait", clients.output.read_text)
        beside = figures(cluster, lengths)
        servers.check()
        cores, mebibytes = (beside[cost] - without[cost] for cost in ["cores", "mebibytes"])
        latencies = (f"from {rounded(without[figure])} to {rounded(beside[figure])} ms" for figure in ["p50_ms", "p99_ms"])
        yield row(f"{count:,} {name}", f"{cores:.0%} of a core", f"{rounded(mebibytes * 1024 / count)} KiB", *latencies)
        clients.finish()
        servers.stop()


def figures(cluster: Cluster, lengths: Lengths) -> dict[str, float]:
    # A coordinator renews each session once in three seconds.
    seconds, rounds = (1, 1) if lengths.is_short else (3, lengths.rounds)
    turns = [json.loads(queue_load(cluster, "-rate=200", "-seconds", seconds)) for _ in range(rounds)]
    before = cluster.cpu_seconds()
    time.sleep(seconds)
    costs = {"cores": (cluster.cpu_seconds() - before) / seconds, "mebibytes": cluster.private_mebibytes()}
    return costs | {figure: median(turn[figure] for turn in turns) for figure in ["p50_ms", "p99_ms"]}
