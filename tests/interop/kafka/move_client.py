"""What tool_runs/move.py does in Kafka: `move_client.py SERVERS fill`, `… recreate VALUE COUNT`, `… lines FIRST END` or `… counted`."""

import sys
import time

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AclBinding, AdminClient, NewTopic

SETTINGS = {"bootstrap.servers": sys.argv[1], "log_level": 0}
COMPACTED = {"cleanup.policy": "compact", "segment.ms": "100", "min.cleanable.dirty.ratio": "0.0"}


def fill() -> None:
    admin = AdminClient(SETTINGS)
    topics = [NewTopic("lines", 2), NewTopic("counts", 2), NewTopic("gaps-compacted", 1, config=COMPACTED), NewTopic("gaps-transactional", 1)]
    rules = [
        AclBinding("TOPIC", "vault", "LITERAL", "User:*", "*", "READ", "ALLOW"),
        AclBinding("TOPIC", "vault", "LITERAL", "User:CN=intern,O=Shop", "*", "READ", "DENY"),
    ]
    for done in [*admin.create_topics(topics).values(), *admin.create_acls(rules).values()]:
        done.result()
    producer = Producer(SETTINGS | {"transactional.id": "gaps", "compression.type": "zstd"})
    producer.init_transactions()
    for keys in ["ab", "xx", "cd"]:
        producer.begin_transaction()
        for key in keys:
            producer.produce("gaps-transactional", key * 500, key)
        producer.flush()
        producer.abort_transaction() if keys == "xx" else producer.commit_transaction()
    producer = Producer(SETTINGS | {"compression.type": "gzip", "linger.ms": 1000})
    # The batches lose their start and their end, and the tombstone of d gets a delete horizon. The last one is not compacted.
    for number, keys in enumerate(["xxab", "cdxx", "xxx", "ex", "f"]):
        for key in keys:
            producer.produce("gaps-compacted", None if key == "d" else key * 500, key, timestamp=int(time.time() + number) * 1000)
        producer.flush()
    while first_offset("gaps-compacted") != 2:
        time.sleep(0.2)


def recreate(value: str, count: int) -> None:
    admin = AdminClient(SETTINGS)
    if "recreated" in admin.list_topics().topics:
        admin.delete_topics(["recreated"])["recreated"].result()
    # The deletion may still be in progress.
    while admin.create_topics([NewTopic("recreated", 1)])["recreated"].exception():
        time.sleep(0.2)
    producer = Producer(SETTINGS)
    for _ in range(count):
        producer.produce("recreated", value, "k")
        producer.flush()


def first_offset(topic: str, partition: int = 0) -> int | None:
    consumer = Consumer(SETTINGS | {"group.id": "unused", "enable.auto.commit": False})
    consumer.assign([TopicPartition(topic, partition, 0)])
    record = consumer.poll(5)
    consumer.close()
    return record.offset() if record is not None and not record.error() else None


if sys.argv[2] == "fill":
    fill()
elif sys.argv[2] == "recreate":
    recreate(sys.argv[3], int(sys.argv[4]))
elif sys.argv[2] == "lines":
    lines = Producer(SETTINGS)
    for line in range(int(sys.argv[3]), int(sys.argv[4])):
        lines.produce("lines", f"line {line}", f"line {line}")
    lines.flush()
else:
    while first_offset("counts") is None:
        pass
