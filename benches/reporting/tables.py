"""The workloads of the report. Each function yields the lines of its tables while it measures them."""

import json
import re
import socket
import time
from collections.abc import Callable, Iterator
from itertools import product

from .beside_baseline import beside_baseline
from .bucket import bucket
from .bucket_requests import bucket_requests
from .busy_partitions import bursts, busy_partitions, fanout, latencies
from .churn import churn
from .compaction import compaction
from .disturbances import disturbances
from .failover import failover
from .growth import growth
from .grpc_stubs import grpc_stubs, python_package
from .idle_clients import idle_clients
from .idle_partitions import idle_partitions
from .keys import keys
from .large_cluster import large_cluster
from .lengths import Lengths
from .limited_disks import compressed, limited_disks
from .many_queues import many_queues
from .measurement import SIZES, Turns, client_load, heading, latency, queue_load, rounded, row
from .memory_limit import memory_limit
from .move import move
from .node_replacement import node_replacement
from .ordered_queues import ordered_queues
from .other_ways import other_ways
from .packages import package_queues, packages, packages_beside_kafka
from .poll_backlog import poll_backlog
from .round_trip import round_trip
from .schemas import schemas
from .serial_stage import serial_stage
from .servers import Cluster, Servers
from .tools import KAFKA_VERSION, NATS_VERSION, load_generator, run

CLIENTS_AND_MESSAGES = [(1, 2000), (16, 16_000)]
# 192 MiB in values of 1 KiB.
TLS_RECORDS = 192 << 10
IDLE_QUEUES, SETTLE_SECONDS, IDLE_SECONDS = 5000, 20, 20
# RabbitMQ is the machine's own, so `queues` asks it for its version.
OTHER_SYSTEMS = f"Kafka {KAFKA_VERSION} and NATS {NATS_VERSION}"


def nats(servers: Servers, rounds: int) -> Iterator[str]:
    yield heading("nodes", "clients", "`durability`", "messages/s", "to NATS", "CPU time to NATS")
    for nodes in [1, 3]:
        ours, theirs = servers.highwater(nodes), servers.nats(nodes)
        for (clients, messages), durability in product(CLIENTS_AND_MESSAGES, ["memory", "fsync"]):
            topic = f"{durability}-{clients}"
            ours.create_topic(topic, 1, durability)

            def load(cluster: Cluster) -> str:
                if cluster is ours:
                    return client_load(servers, topic, cluster, "--size=100", "clients", clients, messages)
                options = ["-replicas", nodes, "-size=100", "-clients", clients, "-msgs", messages]
                return run(load_generator("nats-load"), "-server", cluster.addresses("nats"), *options)

            turns = Turns([ours, theirs], load, rounds)
            yield row(nodes, clients, f"`{durability}`", turns.ours("rate"), turns.ratio("rate"), turns.ratio("cpu_us"))
        servers.stop()


def queues(servers: Servers, rounds: int) -> Iterator[str]:
    clusters = [servers.highwater(3), servers.rabbitmq(3)]
    yield f"The other system is RabbitMQ {amqp_server_version(clusters[1])}.\n"
    yield heading("messages", "published/s", "to RabbitMQ", "consumed/s", "to RabbitMQ", "CPU time to RabbitMQ")
    for size, name in SIZES.items():
        turns = Turns(clusters, lambda cluster: queue_load(cluster, "-size", size, "-messages=40000"), rounds)
        rates = [cell for figure in ["publish_rate", "consume_rate"] for cell in [turns.ours(figure), turns.ratio(figure)]]
        yield row(name, *rates, turns.ratio("cpu_us"))
    constant = Turns(clusters, lambda cluster: queue_load(cluster, "-rate=2000", "-seconds=5"), rounds, warm_ups=0)
    yield from latency("at 2,000 messages/s", ["to RabbitMQ"], constant)


def amqp_server_version(cluster: Cluster) -> str:
    """Reads the property `version` from the frame with which a server answers the protocol header."""
    with socket.create_connection(("127.0.0.1", cluster.ports["amqp"][0]), timeout=10) as link, link.makefile("rb") as answer:
        link.sendall(b"AMQP\x00\x00\x09\x01")
        # A frame starts with its type, its channel, and four bytes of length.
        payload = answer.read(int.from_bytes(answer.read(7)[3:]))
    found = re.search(rb"\x07versionS.{4}([\d.]+)", payload, re.DOTALL)
    return found[1].decode() if found else "of an unknown version"


def idle_queues(servers: Servers, _rounds: int) -> Iterator[str]:
    cluster = servers.highwater(3)
    declared = json.loads(queue_load(cluster, "-declare", IDLE_QUEUES))["rate"]
    time.sleep(SETTLE_SECONDS)
    before = cluster.cpu_seconds()
    time.sleep(IDLE_SECONDS)
    busy = (cluster.cpu_seconds() - before) / IDLE_SECONDS
    yield heading("idle queues", "declared/s", "CPU time of three nodes", "their private memory")
    yield row(f"{IDLE_QUEUES:,}", rounded(declared), f"{busy:.0%} of a core", f"{rounded(cluster.private_mebibytes())} MiB")


def tls(servers: Servers, lengths: Lengths) -> Iterator[str]:
    records, rounds = (100, 1) if lengths.is_short else (TLS_RECORDS, lengths.rounds)
    clusters = [servers.highwater(3, tls=True), servers.highwater(3)]
    for cluster in clusters:
        cluster.create_topic("batches", 1)
    turns = Turns(clusters, lambda cluster: client_load(servers, "batches", cluster, "--size=1024", "batches", records), rounds)
    yield heading("records/s", "to Highwater without TLS", "CPU time to Highwater without TLS")
    yield row(turns.ours("rate"), turns.ratio("rate"), turns.ratio("cpu_us"))


TABLES: dict[str, Callable[[Servers, int], Iterator[str]]] = {
    "busy-partitions": busy_partitions, "bursts": bursts, "latency": latencies, "fanout": fanout,
    "nats": nats, "queues": queues, "idle-queues": idle_queues, "compaction": compaction, "bucket": bucket,
    "bucket-requests": bucket_requests, "memory-limit": memory_limit, "limited-disks": limited_disks,
    "grpc": grpc_stubs, "python": python_package, "limited-disks-zstd": compressed, "packages-beside-kafka": packages_beside_kafka,
}
WITH_SHORT_FORM: dict[str, Callable[[Servers, Lengths], Iterator[str]]] = {
    "round-trip": round_trip, "node-replacement": node_replacement, "schemas": schemas,
    "ordered-queues": ordered_queues, "many-queues": many_queues, "growth": growth, "disturbances": disturbances,
    "idle-clients": idle_clients, "serial-stage": serial_stage, "large-cluster": large_cluster, "churn": churn,
    "keys": keys, "poll-backlog": poll_backlog, "move": move, "tls": tls, "failover": failover, "idle-partitions": idle_partitions,
    "baseline": beside_baseline, "packages": packages, "package-queues": package_queues, "other-ways": other_ways,
}
# These take as long as all others together.
ONLY_BY_NAME = {"large-cluster", "churn"}
NEED_CLIENT_LOAD = {"baseline", "nats", "tls", "failover", "idle-partitions", "other-ways"}
