"""Writes and reads records as programs for Kafka and RabbitMQ do."""

from collections.abc import Iterable
from typing import Any

import pika
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from harness import PATIENCE_SECONDS, Cluster, wait_for
from pika.adapters.blocking_connection import BlockingChannel

from .bucket_clusters import BucketCluster

TIERED = "--config remote.storage.enable=true --config local.retention.bytes=0 --config segment.bytes=64KiB"


def values(first: int, end: int) -> list[str]:
    return [f"{number:0200}" for number in range(first, end)]


def write(nodes: Cluster, topic: str, lines: Iterable[object]) -> None:
    nodes.run(f"produce {topic}", input="".join(f"{line}\n" for line in lines))


def read(nodes: Cluster, topic: str) -> list[str]:
    return nodes.run(f"consume {topic} --from earliest --until-end").splitlines()


def wait_until_cold(nodes: BucketCluster) -> None:
    wait_for("the records have left the nodes", lambda: nodes.backup()["cold_bytes"] and not nodes.local_bytes())


def settings(nodes: Cluster, more: dict[str, object]) -> dict[str, Any]:
    return {"bootstrap.servers": nodes.addresses("kafka"), "log_level": 0} | {name.replace("_", "."): value for name, value in more.items()}


def producer(nodes: Cluster, **more: object) -> Producer:
    return Producer(settings(nodes, more))


def consumer(nodes: Cluster, **more: object) -> Consumer:
    return Consumer(settings(nodes, {"group_id": "readers", "auto_offset_reset": "earliest", "check_crcs": True} | more))


def read_with_kafka(nodes: Cluster, topic: str, **more: object) -> list[str]:
    reader, found = consumer(nodes, enable_partition_eof=True, enable_auto_commit=False, **more), []
    reader.assign([TopicPartition(topic, 0, 0)])
    while (message := reader.poll(PATIENCE_SECONDS)) is not None and not message.error():
        found.append((message.value() or b"").decode())
    reader.close()
    error = None if message is None else message.error()
    assert error is not None and error.code() == KafkaError._PARTITION_EOF
    return found


def channel(nodes: Cluster) -> BlockingChannel:
    opened = pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", nodes.ports["amqp"][0])).channel()
    opened.confirm_delivery()
    return opened
