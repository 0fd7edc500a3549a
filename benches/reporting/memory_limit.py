"""One of three nodes has 1 GiB, and gets every load that needs much memory at the same time."""

import json
import re
import socket
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import ExitStack
from dataclasses import dataclass
from http.client import HTTPException
from threading import Event
from urllib.request import urlopen

from harness import Failure, Unavailable, skipped

from .frozen_clients import FETCH_BYTES, amqp_consume, grpc_fetch, has_records, kafka_fetch
from .measurement import heading, kafka_load, rounded, row
from .memory_cgroup import MemoryCgroup, memory_cgroup
from .servers import Cluster, Servers

NODES, LIMIT_BYTES, BUSY_PARTITIONS, VALUE_BYTES = 3, 1 << 30, 1000, 100
# The node disconnects frozen clients, so new ones replace them in waves.
LOAD_SECONDS, WAVE_SECONDS = 60, 20
FROZEN = {"gRPC": 200, "Kafka": 16, "AMQP": 4}
STORED_RECORDS = NODES * FETCH_BYTES // VALUE_BYTES
MESSAGES, MESSAGE_BYTES = 200, 256 << 10
# A body has 7 MB. Each partition's share must fit into a batch of 1 MiB.
WRITERS, BODY_RECORDS, BODY_PARTITIONS = 4, 160_000, 12
SEARCHERS = 4
# A request may wait 30 s for memory before the node refuses it.
TIMEOUT_SECONDS = 40
PAUSE_SECONDS, SAMPLE_SECONDS = 0.1, 0.02
# The metrics of 1,000 partitions are expensive, and a shortage stays visible for 10 s.
SCRAPE_SECONDS = 3


def memory_limit(servers: Servers, _rounds: int) -> Iterator[str]:
    with ExitStack() as undo:
        try:
            cgroup = undo.enter_context(memory_cgroup(LIMIT_BYTES))
        except Unavailable as reason:
            yield skipped("memory_limit", reason)
            return
        undo.callback(servers.stop)
        node = LimitedNode(servers.highwater_services(NODES, cgroup.launcher()), cgroup)
        node.fill()
        yield heading(f"a node with {LIMIT_BYTES >> 20:,} MiB", "result")
        yield from node.measure()
        if cgroup.is_empty():
            raise Failure("the node with the memory limit has died")


class LimitedNode:
    """Loads and observes the first node of a cluster."""

    def __init__(self, cluster: Cluster, cgroup: MemoryCgroup) -> None:
        self._cluster, self._cgroup = cluster, cgroup
        self._ended = Event()
        self._was_short = False
        self._frozen: Counter[str] = Counter()
        self._served: Counter[str] = Counter()

    def fill(self) -> None:
        # Each node leads one partition of `stored`.
        kafka_load("stored", self._cluster, "-create", "-partitions", NODES)
        kafka_load("stored", self._cluster, "-fill", STORED_RECORDS, "-size", VALUE_BYTES)
        self._http("/v1/queues", b'{"name": "jobs"}')
        for _ in range(MESSAGES):
            self._http("/v1/queues/jobs/message", b"m" * MESSAGE_BYTES)
        kafka_load("bodies", self._cluster, "-create", "-partitions", BODY_PARTITIONS)
        kafka_load("busy", self._cluster, "-create", "-partitions", BUSY_PARTITIONS)
        # The first consumer group creates the coordinators' partitions, which would delay the measured load.
        kafka_load("busy", self._cluster, "-size", VALUE_BYTES, "-rate=1000", "-for=1s")

    def measure(self) -> Iterator[str]:
        body = json.dumps({"records": [{"key": str(key), "value": f"payment {key}"} for key in range(BODY_RECORDS)]}).encode()
        records = f"/v1/topics/stored/records?partitions={self._led_partition()}"
        clients: dict[str, list[Callable[[], object]]] = {
            "reads of a healthy consumer": [lambda: self._read(records)],
            "`/healthz`": [lambda: self._http("/healthz")],
            f"HTTP bodies of {len(body) / 1e6:.0f} MB": [lambda: self._http("/v1/topics/bodies/records", body)] * WRITERS,
            "HTTP searches": [lambda: self._http(f"{records}&contains=absent")] * SEARCHERS,
        }
        background = [(self._scrape, SCRAPE_SECONDS), (self._freeze_wave, PAUSE_SECONDS)]
        with ThreadPoolExecutor(1 + len(background) + sum(map(len, clients.values()))) as pool:
            try:
                others = [pool.submit(self._repeat, *task) for task in background]
                timed = {name: [pool.submit(self._repeat, call) for call in calls] for name, calls in clients.items()}
                peak = pool.submit(self._peak_mebibytes, [task for tasks in timed.values() for task in tasks])
                rate = self._busy_rate()
            finally:
                self._ended.set()
        for task in others:
            task.result()
        yield row("survived", "no" if self._cgroup.is_empty() else "yes")
        yield row("OOM kills", self._cgroup.oom_kills())
        yield row("peak anonymous memory", f"{peak.result():,.0f} MiB")
        yield row(f"records/s over {BUSY_PARTITIONS:,} partitions", rate)
        for name, tasks in timed.items():
            yield row(name, summary([task.result() for task in tasks]))
        for protocol in FROZEN:
            yield row(f"frozen {protocol} clients", f"{self._frozen[protocol]}, of which {self._served[protocol]} were sent records")
        yield row("`memory_short` seen", "yes" if self._was_short else "no")

    def _busy_rate(self) -> str:
        try:
            return rounded(json.loads(kafka_load("busy", self._cluster, "-size", VALUE_BYTES, f"-for={LOAD_SECONDS}s"))["rate"])
        except Failure as failure:
            return f"FAILED: {failure}"

    def _repeat(self, call: Callable[[], object], pause_seconds: float = PAUSE_SECONDS) -> Calls:
        """Calls until the load ends or the node dies. The time of a call includes the failed attempts before it."""
        calls, began = Calls(), time.monotonic()
        while not self._ended.is_set() and not self._cgroup.is_empty():
            since = began
            try:
                call()
                calls.succeeded += 1
                began = time.monotonic() + pause_seconds
            except (Failure, OSError):
                calls.failed += 1
            calls.seconds_max = max(calls.seconds_max, time.monotonic() - since)
            self._ended.wait(pause_seconds)
        return calls

    def _freeze_wave(self) -> None:
        partition, links = self._led_partition(), []
        requests: dict[str, Callable[[socket.socket], None]] = {
            "AMQP": lambda link: amqp_consume(link, "jobs"),
            "Kafka": lambda link: kafka_fetch(link, "stored", partition),
            "gRPC": lambda link: grpc_fetch(link, "stored", partition),
        }
        with ExitStack() as opened:
            for protocol, request in requests.items():
                address = ("127.0.0.1", self._cluster.ports[protocol.lower()][0])
                for _ in range(FROZEN[protocol]):
                    link = opened.enter_context(socket.create_connection(address, TIMEOUT_SECONDS))
                    request(link)
                    links.append((protocol, link))
                    self._frozen[protocol] += 1
            self._ended.wait(WAVE_SECONDS)
            self._served.update(protocol for protocol, link in links if has_records(link))

    def _led_partition(self) -> int:
        for partition in json.loads(self._http("/v1/topics/stored"))["partitions"]:
            if partition.get("leader_node_id") == "1":
                return int(partition["partition"])
        raise Failure("node 1 leads no partition of the topic `stored`")

    def _read(self, path: str) -> None:
        if not json.loads(self._http(path))["records"]:
            raise Failure("a read returned no records")

    def _peak_mebibytes(self, clients: list[Future[Calls]]) -> float:
        """Samples until the last request has ended, which can be long after the load."""
        peak = 0.0
        while wait(clients, SAMPLE_SECONDS).not_done:
            peak = max(peak, self._cgroup.anonymous_mebibytes())
        return peak

    def _scrape(self) -> None:
        self._was_short |= bool(re.search(rb'\nhighwater_node_faults\{kind="memory_short"\} [1-9]', self._http("/metrics")))

    def _http(self, path: str, body: bytes | None = None) -> bytes:
        try:
            with urlopen(f"http://127.0.0.1:{self._cluster.ports['http'][0]}{path}", body, TIMEOUT_SECONDS) as response:
                return bytes(response.read())
        except (OSError, HTTPException) as error:
            raise Failure(f"{path}: {error}") from None


@dataclass
class Calls:
    succeeded: int = 0
    failed: int = 0
    seconds_max: float = 0.0


def summary(clients: list[Calls]) -> str:
    succeeded, failed = sum(calls.succeeded for calls in clients), sum(calls.failed for calls in clients)
    return f"slowest {rounded(max(calls.seconds_max for calls in clients))} s; {succeeded:,} succeeded, {failed:,} failed"
