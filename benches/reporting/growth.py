"""Whether work follows what has changed, and not what exists. Each row compares a small state with a large one."""

import json
import os
from collections.abc import Iterator
from pathlib import Path
from statistics import median

from .lengths import Lengths
from .measurement import cpu_seconds_above_idle, heading, idle_state, kafka_load, rounded, row, wait_until_quiet
from .servers import Cluster, Servers

IDLE_ENTRIES, IDLE_PARTITIONS = 1_000_000, 200
BUSY_PARTITIONS, CLUSTER_PARTITIONS = 5000, 10_000
# The short form divides all counts by this.
SHORT_DIVISOR = 200
VALUE_BYTES = 100_000
BULK = ["-content=random", f"-size={VALUE_BYTES}", "-rate=1000"]
CHECKPOINTS = "highwater_checkpoint_duration_seconds"


def growth(servers: Servers, lengths: Lengths) -> Iterator[str]:
    yield heading("what", "small", "large", "large to small")
    for rows in [beside_offsets, beside_producers, beside_partitions, busy_checkpoints]:
        yield from rows(servers, SHORT_DIVISOR if lengths.is_short else 1)
        servers.stop()


def beside_offsets(servers: Servers, divisor: int) -> Iterator[str]:
    node, groups = single_node(servers, IDLE_PARTITIONS // divisor), IDLE_ENTRIES // IDLE_PARTITIONS // divisor
    without = written_per_byte(node, divisor)
    idle_state(node, "offsets", groups // 10)
    few = costs_of_changes(node, divisor)
    idle_state(node, "offsets", groups - groups // 10)
    yield compared(f"bytes written per byte, beside 0 and {IDLE_ENTRIES:,} offsets", without, written_per_byte(node, divisor))
    for what, cost in costs_of_changes(node, divisor).items():
        yield compared(f"{what}, beside {IDLE_ENTRIES // 10:,} and {IDLE_ENTRIES:,} offsets", few[what], cost)


def beside_producers(servers: Servers, divisor: int) -> Iterator[str]:
    node = single_node(servers, IDLE_PARTITIONS // divisor)
    without = written_per_byte(node, divisor)
    idle_state(node, "producers", IDLE_ENTRIES // IDLE_PARTITIONS // divisor, IDLE_PARTITIONS // divisor)
    yield compared(f"bytes written per byte, beside 0 and {IDLE_ENTRIES:,} producer entries", without, written_per_byte(node, divisor))


def beside_partitions(servers: Servers, divisor: int) -> Iterator[str]:
    cluster, costs = servers.highwater_services(3), []
    for number in range(10):
        servers.command_line(cluster, "topic", "create", f"idle-{number}", "--partitions", CLUSTER_PARTITIONS // 10 // divisor)
        if number in [0, 9]:
            costs.append(costs_of_changes(cluster, divisor))
    for what, cost in costs[1].items():
        yield compared(f"{what}, beside {CLUSTER_PARTITIONS // 10:,} and {CLUSTER_PARTITIONS:,} partitions", costs[0][what], cost)


def busy_checkpoints(servers: Servers, divisor: int) -> Iterator[str]:
    def seconds(partitions: int) -> float:
        node, took = single_node(servers, partitions), []
        for _ in range(3):
            idle_state(node, "producers", 1, partitions)
            before = node.total(f"{CHECKPOINTS}_sum")
            write_until_checkpoint(node, divisor)
            took.append(node.total(f"{CHECKPOINTS}_sum") - before)
        servers.stop()
        return median(took)

    few, many = BUSY_PARTITIONS // 10 // divisor, BUSY_PARTITIONS // divisor
    yield compared(f"seconds for a checkpoint, with {few:,} and {many:,} busy partitions", seconds(few), seconds(many))


def single_node(servers: Servers, idle_partitions: int) -> Cluster:
    node = servers.highwater_services(1)
    kafka_load("idle", node, "-create", "-partitions", idle_partitions)
    kafka_load("bulk", node, "-create", "-partitions=1")
    return node


def write_until_checkpoint(node: Cluster, divisor: int) -> int:
    """Returns the bytes of the values. The short form does not wait for the checkpoint."""
    before, records = node.total(f"{CHECKPOINTS}_count"), 0
    while not records or (divisor == 1 and node.total(f"{CHECKPOINTS}_count") == before):
        records += json.loads(kafka_load("bulk", node, *BULK, f"-for={500 // divisor}ms"))["records"]
    return records * VALUE_BYTES


def written_per_byte(node: Cluster, divisor: int) -> float:
    """Counts whole intervals between checkpoints, after two in which the journal creates its files."""
    def written() -> int:
        return int(Path(f"/proc/{node.pids[0]}/io").read_text().split("write_bytes:")[1].split()[0])

    for _ in range(2):
        write_until_checkpoint(node, divisor)
    before = written()
    values = sum(write_until_checkpoint(node, divisor) for _ in range(2))
    return (written() - before) / values


def costs_of_changes(cluster: Cluster, divisor: int) -> dict[str, float]:
    """Leaves out what the nodes use meanwhile without any change."""
    def cpu_ms(mode: str) -> float:
        count = max(50 // divisor, 1)
        return 1000 * cpu_seconds_above_idle(cluster, lambda: idle_state(cluster, mode, count))[1] / count

    idle_state(cluster, "queues", 1)
    if divisor == 1:
        os.sync()
        wait_until_quiet([cluster])
    return {f"CPU ms to create and delete a {kind}": cpu_ms(f"{kind}s") for kind in ["topic", "queue"]}


def compared(what: str, small: float, large: float) -> str:
    return row(what, rounded(small, 3), rounded(large, 3), f"{large / small:.2f}x" if small else "")
