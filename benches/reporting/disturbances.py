"""Whether the full rate on limited disks comes back after the events that a cluster has now and then."""

import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import mean

from backup.bucket_clusters import Directory

from .constant_load import SHORT_RATE, ConstantLoad
from .lengths import Lengths
from .limited_disks import DELAY_MS, DIGITS, LIMITS, LimitedCluster, highwater_clusters, skipped_without_disks
from .loop_disks import limited, signals_deferred
from .measurement import heading, kafka_load, rounded, row
from .servers import Servers
from .tools import run

TOPIC, PARTITIONS = "busy", 24
# The disks are in memory, and must stay small.
RETENTION = ["retention.bytes=33554432", "segment.bytes=33554432"]
# Each event gets at least a minute, of which at least 30 seconds come after its end.
WINDOW_SECONDS, SHORT_WINDOW_SECONDS = 5, 0.05
WINDOWS_PER_MINUTE, WINDOWS_AFTER = 12, 6


@skipped_without_disks
def disturbances(servers: Servers, lengths: Lengths) -> Iterator[str]:
    with highwater_clusters(servers, DELAY_MS, lengths, with_baseline=False) as [system]:
        events = Events(servers, system, SHORT_WINDOW_SECONDS if lengths.is_short else WINDOW_SECONDS)
        yield heading("event", "its seconds", "records/s in its minute", "to the first minute", "20 to 30 s after its end")
        rates: list[float] = []
        with limited(system.disks, LIMITS):
            load = ConstantLoad(servers, system.cluster, TOPIC, SHORT_RATE if lengths.is_short else 0)
            events.next_rate(load)
            for name, event in events.by_name().items():
                during, after = events.rates_around(load, event)
                rates += during + after
                for disk in system.disks:
                    disk.trim_without_sync()
                calm, minute = mean(rates[:WINDOWS_PER_MINUTE]), mean((during + after)[:WINDOWS_PER_MINUTE])
                shares = (f"{rate / max(calm, 1):.2f}x" for rate in [minute, mean(after[WINDOWS_AFTER - 2:WINDOWS_AFTER])])
                yield row(name, f"{len(during) * events.window_seconds:.0f}", rounded(minute, DIGITS), *shares)
    worst = min(mean(rates[end - WINDOWS_PER_MINUTE:end]) for end in range(WINDOWS_PER_MINUTE, len(rates) + 1))
    for name, rate in [("the whole run", mean(rates)), ("the worst minute", worst)]:
        yield row(name, "", rounded(rate, DIGITS), f"{rate / max(calm, 1):.2f}x", "")


class Events:
    """Prepares the topics, and causes the events."""

    def __init__(self, servers: Servers, system: LimitedCluster, window_seconds: float) -> None:
        self._servers, self._cluster, self._disks, self.window_seconds = servers, system.cluster, system.disks, window_seconds
        self._add_bucket()
        for topic in [TOPIC, "old"]:
            kafka_load(topic, self._cluster, "-create", "-partitions", PARTITIONS)
        for setting in RETENTION:
            kafka_load(TOPIC, self._cluster, "-set", setting)
        self._command("topic create table --partitions=3 --config=cleanup.policy=compact")
        self._command("topic create moved --partitions=3")
        for topic in ["old", "table", "moved"]:
            kafka_load(topic, self._cluster, "-fill", round(10_000 * window_seconds), "-keys=10000")

    def by_name(self) -> dict[str, Callable[[], object]]:
        return {
            "none": lambda: None,
            "a topic is deleted": lambda: kafka_load("old", self._cluster, "-delete"),
            "a small topic is deleted and erased every 10 s": self._churn,
            "a topic is compacted": lambda: self._command("topic compact table"),
            "a node's leaders move away and back": self._move_leaders,
            "replicas are dropped, and copied again": self._move_replicas,
            "a backup is made": self._back_up,
            "a disk stalls for 10 s": self._stall,
            "a node is killed and restarts": lambda: self._servers.crash(self._cluster, 3),
            "none again": lambda: None,
        }

    def rates_around(self, load: ConstantLoad, event: Callable[[], object]) -> tuple[list[float], list[float]]:
        """Returns the rates of the windows until the event has ended, and those after it."""
        with ThreadPoolExecutor() as threads:
            ended, during = threads.submit(event), [self.next_rate(load)]
            while not ended.done():
                during.append(self.next_rate(load))
            ended.result()
        return during, [self.next_rate(load) for _ in range(max(WINDOWS_AFTER, WINDOWS_PER_MINUTE - len(during)))]

    def next_rate(self, load: ConstantLoad) -> float:
        time.sleep(self.window_seconds)
        return load.end_window()["rate"]

    def _churn(self) -> None:
        self._command("cluster set topic.undelete.ms=0")
        for number in range(6):
            began = time.monotonic()
            for options in [["-create", "-partitions=1"], ["-delete"]]:
                kafka_load(f"brief-{number}", self._cluster, *options)
            time.sleep(max(began + 2 * self.window_seconds - time.monotonic(), 0))

    def _move_leaders(self) -> None:
        self._command("node maintenance 3")
        self._command("node activate 3")

    def _move_replicas(self) -> None:
        for factor in [2, 3]:
            plan = self._servers.folder / f"plan-{factor}.json"
            self._command(f"reassign plan --replication-factor=moved={factor} --file", plan)
            self._command("reassign apply", plan)

    def _add_bucket(self) -> None:
        nodes, bucket = self._cluster.nodes, Directory(self._servers.folder)
        assert nodes
        for node in nodes.nodes:
            nodes.settings[node]["storage.url"] = bucket.url
            self._servers.crash(self._cluster, node)
        nodes.wait_until_healthy()

    def _back_up(self) -> None:
        for words in ["cluster set backup.enable=true", "backup create", "cluster set backup.enable=false"]:
            self._command(words)

    def _stall(self) -> None:
        with signals_deferred():
            run(Path("fsfreeze"), "--freeze", self._disks[2].folder)
            time.sleep(2 * self.window_seconds)
            run(Path("fsfreeze"), "--unfreeze", self._disks[2].folder)

    def _command(self, words: str, *arguments: object) -> None:
        self._servers.command_line(self._cluster, *words.split(), *arguments)
