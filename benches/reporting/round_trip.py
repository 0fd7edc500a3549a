"""How many round trips between the nodes an acknowledgement takes. It needs one, because the client has no delay."""

import functools
import json
import socket
import time
from collections.abc import Iterator
from statistics import median

from harness import Failure

from .lengths import Lengths
from .limited_disks import DIGITS, LIMITS, VALUE_BYTES, LimitedCluster, highwater_clusters, skipped_without_disks
from .loop_disks import limited
from .measurement import heading, kafka_load, order_of_turns, rounded, row
from .servers import Servers

# Each way.
DELAY_MS = 10
RATE, PARTITIONS = 500, [1, 12]
# The 99th percentile of a turn rests on its 75 slowest records.
TURN_SECONDS, SHORT_TURN_SECONDS = 15, 1
PINGS = 25
# The names in the table, and in the output of `highwater bench`.
ENDS = {"acknowledgement": "acknowledged", "consumer": "read"}


@skipped_without_disks
def round_trip(servers: Servers, lengths: Lengths) -> Iterator[str]:
    rounds, seconds = (1, SHORT_TURN_SECONDS) if lengths.is_short else (lengths.rounds, TURN_SECONDS)
    with highwater_clusters(servers, DELAY_MS, lengths) as systems:
        round_trip_ms = measure_round_trip_ms(servers)
        yield f"A round trip between the nodes takes {round_trip_ms:.1f} ms. The client has no delay.\n"
        build = ["build"] if servers.baseline else []
        yield heading(*build, "partitions", "until the", "median", "in round trips", "99th percentile", "in round trips")
        for partitions in PARTITIONS:
            topic = f"round-trip-{partitions}"
            turns: list[list[dict[str, dict[str, float]]]] = [[] for _ in systems]
            for system in systems:
                kafka_load(topic, system.cluster, "-create", "-partitions", partitions)
            for number in range(rounds):
                for place in order_of_turns(len(systems), number):
                    turns[place].append(turn(servers, systems[place], topic, seconds))
            for system, own in zip(systems, turns):
                build = [system.name] if servers.baseline else []
                for end in ENDS:
                    median_cells, p99_cells = (cells([one[end][name] for one in own], round_trip_ms) for name in ["p50", "p99"])
                    yield row(*build, partitions, end, *median_cells, *p99_cells)


def turn(servers: Servers, system: LimitedCluster, topic: str, seconds: int) -> dict[str, dict[str, float]]:
    """Returns the latencies until each of `ENDS`. The same Rust client loads all builds, and does not linger."""
    bench = functools.partial(servers.command_line, system.cluster, "bench", "latency", "--output=json", "--topic", topic)
    system.trim()
    with limited(system.disks, LIMITS):
        report = json.loads(bench("--rate", RATE, "--value-size", VALUE_BYTES, f"--duration={seconds}s", "--linger=0ms"))
    if report["read"]["records"] < report["acknowledged"]["records"]:
        raise Failure(f"the consumer has not read all records, so its latencies would look too good: {report}")
    return {end: report[name]["latency_ms"] for end, name in ENDS.items()}


def cells(latencies_ms: list[float], round_trip_ms: float) -> list[str]:
    middle = median(latencies_ms)
    trips = f"{middle / round_trip_ms:.2f} [{min(latencies_ms) / round_trip_ms:.2f} - {max(latencies_ms) / round_trip_ms:.2f}]"
    return [f"{rounded(middle, DIGITS)} ms", trips]


def measure_round_trip_ms(servers: Servers) -> float:
    """Sends a byte there and back over a link like those of the nodes. Its timers fire late, so it is slower than its setting."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        [port] = servers.delayed("ping", [listener.getsockname()[1]], DELAY_MS)
        with socket.create_connection(("127.0.0.1", port)) as near, listener.accept()[0] as far:
            def ping_seconds() -> float:
                began = time.monotonic()
                near.sendall(b"?")
                far.sendall(far.recv(1))
                near.recv(1)
                return time.monotonic() - began

            return median(ping_seconds() for _ in range(PINGS)) * 1000
