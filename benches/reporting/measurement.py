"""Loads clusters in turns, and formats Highwater's figures and their ratios to the other system's."""

import json
import os
import resource
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from statistics import median
from typing import TypeVar

from .servers import Cluster, Servers
from .tools import load_generator, record_load_generator, run

# The load generator in Rust. Cargo builds it, so it is beside the binary of the nodes.
CLIENT_LOAD = "client-load"
SIZES = {100: "100 B", 1024: "1 KiB"}
# A new Kafka broker gets faster for about a minute, while the JVM compiles its code.
KAFKA_WARM_UP = "60s"
# Servers with a thousand partitions may never be this quiet, so the wait has a limit.
QUIET_CORES, QUIET_SECONDS, QUIET_CHECKS_MAX = 0.25, 0.5, 20

T = TypeVar("T")


class Turns:
    """The results of a program of benches/load. `cpu_us` is the servers' CPU time for each record, and `client_us` its own."""

    def __init__(self, clusters: Sequence[Cluster], load: Callable[[Cluster], str], rounds: int, warm_ups: int = 1) -> None:
        def one_round(number: int) -> list[dict[str, float]]:
            figures = {}
            for place in order_of_turns(len(clusters), number):
                wait_until_quiet(clusters)
                figures[place] = measure(clusters[place], load)
            return [figures[place] for place in range(len(clusters))]

        self._rounds = [one_round(number) for number in range(-warm_ups, rounds)][warm_ups:]

    def ours(self, figure: str, digits: int = 2) -> str:
        return self.median(0, figure, digits)

    def median(self, place: int, figure: str, digits: int = 2) -> str:
        return rounded(median(turn[place][figure] for turn in self._rounds), digits)

    def ratio(self, figure: str, other: int = 1, own: int = 0) -> str:
        return spread([turn[own][figure] / turn[other][figure] for turn in self._rounds])

    def ratios(self, figure: str) -> list[str]:
        """Returns the ratio to each of the other clusters."""
        return [self.ratio(figure, other) for other in range(1, len(self._rounds[0]))]

    def with_ratios(self, *figures: str) -> list[str]:
        """Returns each of Highwater's figures, followed by its ratio to the second cluster's."""
        return [cell for figure in figures for cell in [self.ours(figure), self.ratio(figure)]]


def builds(servers: Servers) -> dict[str, Path | None]:
    """Returns the name of each build, and its `binary` for `Servers`."""
    return {"Highwater": None, "baseline": servers.baseline} if servers.baseline else {"Highwater": None}


def order_of_turns(systems: int, round_number: int) -> list[int]:
    """Rotates the order, and reverses it after each full rotation.

    A turn inherits free memory and disk work from the one before. In a fixed order, equal servers differ by up to 22%.
    """
    order = [(place + round_number) % systems for place in range(systems)]
    return order[::-1] if round_number // systems % 2 else order


def wait_until_quiet(clusters: Sequence[Cluster]) -> None:
    """After its turn, a JVM goes on compiling for seconds. The next system would have only part of the machine."""
    for _ in range(QUIET_CHECKS_MAX):
        before = sum(cluster.cpu_seconds() for cluster in clusters)
        time.sleep(QUIET_SECONDS)
        if sum(cluster.cpu_seconds() for cluster in clusters) - before < QUIET_SECONDS * QUIET_CORES:
            return


def measure(cluster: Cluster, load: Callable[[Cluster], str]) -> dict[str, float]:
    # What the other system has left in the page cache would slow down this run.
    os.sync()
    clocks = {"cpu_us": cluster.cpu_seconds, "client_us": cpu_seconds_of_ended_programs}
    before = {name: clock() for name, clock in clocks.items()}
    figures: dict[str, float] = json.loads(load(cluster))
    # A load that has to prepare its turn reports its own times.
    return {name: (clock() - before[name]) * 1e6 / figures["records"] for name, clock in clocks.items()} | figures


def cpu_seconds_of_ended_programs() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def cpu_seconds_above_idle(cluster: Cluster, work: Callable[[], T]) -> tuple[T, float]:
    """Returns the work's result, and the servers' CPU time less what they then use in as much time without work."""
    began, before = time.monotonic(), cluster.cpu_seconds()
    result = work()
    after = cluster.cpu_seconds()
    time.sleep(time.monotonic() - began)
    return result, after - before - (cluster.cpu_seconds() - after)


def spread(ratios: Sequence[float]) -> str:
    return f"{median(ratios):.2f}x [{min(ratios):.2f} - {max(ratios):.2f}]"


def rounded(number: float, digits: int = 2) -> str:
    """Keeps two digits by default, because most runs differ by more than that."""
    return f"{float(f'{number:.{digits}g}'):,.10g}"


def kafka_load(topic: str, cluster: Cluster, *options: object) -> str:
    return run(load_generator("kafka-load"), *kafka_target(topic, cluster), *options)


def kafka_target(topic: str, cluster: Cluster) -> list[object]:
    """Returns the options that name a topic to `kafka-load`."""
    return ["-brokers", cluster.addresses("kafka"), "-topic", topic, "-replicas", min(len(cluster.pids), 3)]


@contextmanager
def topic_in(clusters: Sequence[Cluster], partitions: int) -> Iterator[str]:
    """Creates a topic in each cluster, and deletes it afterwards."""
    topic = f"load-{time.monotonic_ns()}"
    for cluster in clusters:
        kafka_load(topic, cluster, "-create", "-partitions", partitions)
    yield topic
    for cluster in clusters:
        kafka_load(topic, cluster, "-delete")


def warmed_up(cluster: Cluster) -> Cluster:
    for options in [["-create"], ["-size=100", "-rate=20000", f"-for={KAFKA_WARM_UP}"], ["-delete"]]:
        kafka_load("warm-up", cluster, *options)
    return cluster


def queue_load(cluster: Cluster, *options: object) -> str:
    return run(load_generator("queue-load"), f"-url=amqp://guest:guest@127.0.0.1:{cluster.ports['amqp'][0]}", *options)


def record_load(topic: str, cluster: Cluster, *options: object) -> str:
    protocol = "nats" if "nats" in cluster.ports else "grpc"
    return run(record_load_generator(), f"-{protocol}", cluster.addresses(protocol), "-topic", topic, *options)


def client_load(servers: Servers, topic: str, cluster: Cluster, *options: object) -> str:
    return run(servers.programs / CLIENT_LOAD, *client_load_command(servers, topic, cluster, *options)[1:])


def client_load_command(servers: Servers, topic: str, cluster: Cluster, *options: object) -> list[object]:
    login = ["--profile", cluster.profile] if cluster.profile else []
    return [servers.programs / CLIENT_LOAD, "--servers", cluster.addresses("grpc"), "--topic", topic, *login, *options]


def idle_state(cluster: Cluster, mode: str, count: int, partitions: int = 1, topic: str = "idle") -> None:
    run(load_generator("idle-state"), *idle_target(cluster), "-topic", topic, "-count", count, "-partitions", partitions, mode)


def idle_target(cluster: Cluster) -> list[str]:
    """Returns the options that name a cluster to `idle-state`. All but Kafka's clients use only the first node."""
    amqp, grpc = (f"127.0.0.1:{cluster.ports[protocol][0]}" for protocol in ["amqp", "grpc"])
    return ["-brokers", cluster.addresses("kafka"), f"-url=amqp://guest:guest@{amqp}", "-grpc", grpc]


def latency(load: str, others: Sequence[str], turns: Turns) -> Iterator[str]:
    yield ""
    yield heading(load, "Highwater", *others)
    figures = [("median latency", "p50_ms", "ms"), ("99th percentile", "p99_ms", "ms"), ("CPU time per record", "cpu_us", "µs")]
    for name, figure, unit in figures:
        yield row(name, f"{turns.ours(figure)} {unit}", *turns.ratios(figure))


def heading(*names: str) -> str:
    return f"{row(*names)}\n{row(*['---'] * len(names))}"


def row(*cells: object) -> str:
    return f"| {' | '.join(map(str, cells))} |"
