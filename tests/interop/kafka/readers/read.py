"""Reads with librdkafka or kafka-python, as the first argument says. See tool_runs/readers.py for the others and the output."""

import sys
from collections.abc import Iterator

import confluent_kafka
import kafka


def librdkafka(broker: str, end: int, topic: str) -> Iterator[tuple[int, int, bytes]]:
    settings = {"bootstrap.servers": broker, "group.id": "unused", "enable.auto.commit": False, "fetch.wait.max.ms": 10}
    consumer = confluent_kafka.Consumer(settings)
    for start in range(end):
        consumer.assign([confluent_kafka.TopicPartition(topic, 0, start)])
        offset = -1
        while offset < end - 1:
            record = consumer.poll()
            offset = record.offset()
            yield start, offset, record.key()
    consumer.close()


def kafka_python(broker: str, end: int, topic: str) -> Iterator[tuple[int, int, bytes]]:
    consumer, partition = kafka.KafkaConsumer(bootstrap_servers=broker, fetch_max_wait_ms=10), kafka.TopicPartition(topic, 0)
    consumer.assign([partition])
    for start in range(end):
        consumer.seek(partition, start)
        while consumer.position(partition) < end:
            yield from ((start, record.offset, record.key) for record in consumer.poll(1000).get(partition, []))
    consumer.close()


read = {"librdkafka": librdkafka, "kafka-python": kafka_python}[sys.argv[1]]
for name in sys.argv[4].split(","):
    for first, found, key in read(sys.argv[2], int(sys.argv[3]), name):
        print(name, first, found, key.decode())
