"""Writes and reads records as programs for Kafka and RabbitMQ do."""

import pika
from bucket_clusters import PATIENCE_SECONDS, wait_for
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition

TIERED = "--config remote.storage.enable=true --config local.retention.bytes=0 --config segment.bytes=64KiB"


def values(first, end):
    return [f"{number:0200}" for number in range(first, end)]


def write(nodes, topic, lines):
    nodes.run(f"produce {topic}", "".join(f"{line}\n" for line in lines))


def read(nodes, topic):
    return nodes.run(f"consume {topic} --from earliest --until-end").splitlines()


def wait_until_cold(nodes):
    wait_for("the records have left the nodes", lambda: nodes.backup()["cold_bytes"] and not nodes.local_bytes())


def settings(nodes, more):
    return {"bootstrap.servers": nodes.addresses("kafka"), "log_level": 0} | {name.replace("_", "."): value for name, value in more.items()}


def producer(nodes, **more):
    return Producer(settings(nodes, more))


def consumer(nodes, **more):
    return Consumer(settings(nodes, {"group_id": "readers", "auto_offset_reset": "earliest", "check_crcs": True} | more))


def read_with_kafka(nodes, topic, **more):
    reader, found = consumer(nodes, enable_partition_eof=True, enable_auto_commit=False, **more), []
    reader.assign([TopicPartition(topic, 0, 0)])
    while not (message := reader.poll(PATIENCE_SECONDS)).error():
        found.append((message.value() or b"").decode())
    reader.close()
    assert message.error().code() == KafkaError._PARTITION_EOF
    return found


def channel(nodes):
    opened = pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", nodes.ports["amqp"][0])).channel()
    opened.confirm_delivery()
    return opened
