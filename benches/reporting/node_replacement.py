"""What producers notice while an operator replaces a node with an empty one, which copies its partitions from the others."""

import time
from collections.abc import Iterator

from .constant_load import SHORT_RATE, ConstantLoad, rate_at
from .lengths import Lengths
from .limited_disks import DELAY_MS, DIGITS, LIMITS, NODES, WARM_UP_TOPIC, LimitedCluster, highwater_clusters, skipped_without_disks
from .loop_disks import limited
from .measurement import heading, rounded, row
from .servers import CATCH_UP_SECONDS_MAX, Servers

# The records of the warm-up are the backlog.
TOPIC = WARM_UP_TOPIC
SHARE_OF_DISK = 0.25
# The lead-in, and the measurement before the replacement.
SECONDS, SHORT_SECONDS = (5, 45), (0, 1)
REPLACED_NODE = NODES
# The last step moves leaders back. The records that this holds up are acknowledged later, and must count too.
TAIL_SECONDS = 2


@skipped_without_disks
def node_replacement(servers: Servers, lengths: Lengths) -> Iterator[str]:
    with highwater_clusters(servers, DELAY_MS, lengths, keeps_records=True) as systems:
        yield heading("build", "phase", "seconds", "records/s", "median", "99th percentile", "to before", "slowest", "written by the new node")
        for system in systems:
            yield from measure(servers, system, lengths.is_short)


def measure(servers: Servers, system: LimitedCluster, is_short: bool) -> Iterator[str]:
    rate, (lead_in, seconds) = (SHORT_RATE, SHORT_SECONDS) if is_short else (rate_at(SHARE_OF_DISK), SECONDS)
    with limited(system.disks, LIMITS):
        load = ConstantLoad(servers, system.cluster, TOPIC, rate)
        time.sleep(lead_in)
        load.end_window()
        time.sleep(seconds)
        before = load.end_window()
        yield row(system.name, "before", *cells(before, before), "")
        disk = system.disks[REPLACED_NODE - 1]
        began, written_before = time.monotonic(), disk.bytes_written_without_sync()
        replace(servers, system)
        took = time.monotonic() - began
        written = disk.bytes_written_without_sync() - written_before
        time.sleep(TAIL_SECONDS)
        during = load.end_window() | {"seconds": took}
        load.stop()
    yield row(system.name, "replacement", *cells(during, before), f"{rounded(written / 1e6, DIGITS)} MB")


def replace(servers: Servers, system: LimitedCluster) -> None:
    """Follows "Move a node to another machine" in docs/operate/routine-tasks.md."""
    servers.command_line(system.cluster, "node", "maintenance", REPLACED_NODE)
    servers.restart_empty(system.cluster, REPLACED_NODE)
    servers.command_line(system.cluster, "cluster", "status", "--wait=healthy", f"--timeout={CATCH_UP_SECONDS_MAX}s")
    servers.command_line(system.cluster, "node", "activate", REPLACED_NODE)


def cells(phase: dict[str, float], before: dict[str, float]) -> list[str]:
    p50, p99, slowest = (f"{rounded(phase[name], DIGITS)} ms" for name in ["p50_ms", "p99_ms", "max_ms"])
    return [f"{phase['seconds']:.0f}", rounded(phase["rate"], DIGITS), p50, p99, f"{phase['p99_ms'] / before['p99_ms']:.2f}x", slowest]
