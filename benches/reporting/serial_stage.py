"""The share of a busy node's CPU time that the journal's thread takes. It limits how many cores the node can use."""

import json
import os
from collections.abc import Iterator
from pathlib import Path
from statistics import median

from .lengths import Lengths
from .measurement import heading, kafka_load, rounded, row
from .servers import Cluster, Servers

# The size of a batch in kB, and the number of partitions.
WORKLOADS = [(4, 300), (32, 60), (900, 12), (900, 1)]


def serial_stage(servers: Servers, lengths: Lengths) -> Iterator[str]:
    yield heading("batches", "partitions", "MB/s", "share of the journal's thread")
    for kilobytes, partitions in WORKLOADS[-1:] if lengths.is_short else WORKLOADS:
        cluster = servers.highwater_services(3)
        kafka_load("busy", cluster, "-create", "-partitions", partitions)
        # The first turn creates the journal's files.
        turns = [turn(cluster, kilobytes * 1000, 0.1 if lengths.is_short else 3) for _ in range(1 + lengths.rounds)][1:]
        rates, shares = zip(*turns)
        yield row(f"{kilobytes} kB", partitions, rounded(median(rates)), f"{median(shares):.0%} [{min(shares):.0%} - {max(shares):.0%}]")
        servers.stop()


def turn(cluster: Cluster, size: int, seconds: float) -> tuple[float, float]:
    """Each batch has one record. Returns the MB/s and the share."""
    journal, total = journal_seconds(cluster), cluster.cpu_seconds()
    figures = json.loads(kafka_load("busy", cluster, "-content=random", "-size", size, "-batch", size + 1000, f"-for={seconds}s"))
    return figures["rate"] * size / 1e6, (journal_seconds(cluster) - journal) / (cluster.cpu_seconds() - total)


def journal_seconds(cluster: Cluster) -> float:
    return sum(cpu_seconds(thread) for pid in cluster.pids for thread in Path(f"/proc/{pid}/task").iterdir() if is_journal(thread))


def cpu_seconds(thread: Path) -> float:
    stat = (thread / "stat").read_text().rpartition(")")[2].split()
    return (int(stat[11]) + int(stat[12])) / os.sysconf("SC_CLK_TCK")


def is_journal(thread: Path) -> bool:
    try:
        return (thread / "comm").read_text() == "journal\n"
    except (FileNotFoundError, ProcessLookupError):
        return False
