"""Times one call of the Python package or of the HTTP API, or the same job with confluent-kafka, and prints its rate as JSON.

    other_ways.py JOB grpc|http|kafka SERVERS GRPC_SERVERS TOPIC COPY_TOPIC RECORDS VALUE_BYTES SECONDS

The package first writes the records that a job needs. Connecting and joining do not count.
"""

import http.client
import json
import os
import sys
import time
from collections.abc import Callable, Iterator
from itertools import islice
from typing import Any

import highwater_client
from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

JOB, CLIENT, SERVERS, GRPC_SERVERS, TOPIC, COPY_TOPIC = sys.argv[1:7]
RECORDS, VALUE_BYTES, SECONDS = int(sys.argv[7]), int(sys.argv[8]), float(sys.argv[9])
VALUE = os.urandom(VALUE_BYTES // 2).hex().encode()
# Of a transaction that copies. The package has the same default.
PAGE_RECORDS = 500
# The records of `history` belong to this many keys.
KEYS = 100

# Each step yields the number of records or calls that it has finished. The first step does not count.
type Steps = Iterator[int]


def fill(keys: int = 0) -> None:
    with highwater_client.connect(GRPC_SERVERS) as log:
        for number in range(RECORDS):
            log.send(TOPIC, VALUE, key=b"%d" % (number % (keys or RECORDS)))


def kafka_producer(**settings: object) -> Any:
    return Producer({"bootstrap.servers": SERVERS, "enable.idempotence": True, **settings})


def kafka_consumer(**settings: object) -> Any:
    # By default, a full queue stops fetches for a second, which would count against this client.
    common = {"group.id": TOPIC, "auto.offset.reset": "earliest", "enable.auto.commit": False, "fetch.queue.backoff.ms": 10}
    return Consumer({"bootstrap.servers": SERVERS, **common, **settings})


def from_the_start(consumer: Any) -> Iterator[Any]:
    partitions = consumer.list_topics(TOPIC).topics[TOPIC].partitions
    consumer.assign([TopicPartition(TOPIC, partition, OFFSET_BEGINNING) for partition in partitions])
    return iter(lambda: consumer.poll(60), None)


def single_transactions() -> Steps:
    with highwater_client.connect(SERVERS) as log:
        while True:
            with log.transaction(TOPIC) as transaction:
                transaction.send(TOPIC, VALUE)
            yield 1


def single_transactions_of_kafka() -> Steps:
    producer = kafka_producer(**{"transactional.id": TOPIC})
    producer.init_transactions()
    # Otherwise, the first record would wait a second for its topic's partitions.
    producer.list_topics(TOPIC)
    while True:
        producer.begin_transaction()
        producer.produce(TOPIC, VALUE)
        producer.commit_transaction()
        yield 1


def copy() -> Steps:
    fill()
    with highwater_client.connect(SERVERS) as log:
        consumer, copied = log.consume(TOPIC, group=TOPIC), 0
        for page in consumer.pages():
            with log.transaction(TOPIC, consumer=consumer) as transaction:
                for record in page:
                    transaction.send(COPY_TOPIC, record.value, key=record.key)
            if (copied := copied + len(page)) >= RECORDS:
                consumer.stop()
            yield len(page)


def copy_of_kafka() -> Steps:
    fill()
    producer, consumer, copied = kafka_producer(**{"transactional.id": TOPIC}), kafka_consumer(), 0
    producer.init_transactions()
    producer.list_topics(COPY_TOPIC)
    consumer.subscribe([TOPIC])
    while copied < RECORDS:
        page = consumer.consume(min(PAGE_RECORDS, RECORDS - copied), 60)
        producer.begin_transaction()
        for record in page:
            producer.produce(COPY_TOPIC, record.value(), key=record.key())
        producer.send_offsets_to_transaction(consumer.position(consumer.assignment()), consumer.consumer_group_metadata())
        producer.commit_transaction()
        copied += len(page)
        yield len(page)


def read() -> Steps:
    fill()
    with highwater_client.connect(SERVERS) as log:
        while True:
            yield sum(1 for record in log.read(TOPIC) if record.value)


def read_of_kafka() -> Steps:
    fill()
    # A new assignment would wait half a second for the fetch at the end of the last one.
    consumer = kafka_consumer(**{"fetch.wait.max.ms": 1})
    while True:
        yield sum(1 for record in islice(from_the_start(consumer), RECORDS) if record.value())


def history() -> Steps:
    fill(KEYS)
    with highwater_client.connect(SERVERS) as log:
        while True:
            yield len(log.history(TOPIC, b"0").records)


def history_of_kafka() -> Steps:
    """Kafka's protocol cannot look a key up, so this reads the key's whole partition."""
    fill(KEYS)
    consumer = kafka_consumer(**{"fetch.wait.max.ms": 1})
    while True:
        yield sum(1 for record in islice(from_the_start(consumer), RECORDS) if record.key() == b"0")


def watch() -> Steps:
    """Each step writes one of RECORDS watched keys, and waits until it sees the change."""
    fill()
    with highwater_client.connect(SERVERS) as log:
        changes = log.watch(TOPIC, map(str, range(RECORDS)))
        yield len(list(islice(changes, RECORDS)))
        while True:
            log.send(TOPIC, VALUE, key=b"0")
            yield len([next(changes)])


def watch_of_kafka() -> Steps:
    fill()
    producer, changes = kafka_producer(**{"linger.ms": 0}), from_the_start(kafka_consumer())
    producer.list_topics(TOPIC)
    yield len(list(islice(changes, RECORDS)))
    while True:
        producer.produce(TOPIC, VALUE, key=b"0")
        yield len([next(changes)])


def over_http(connection: http.client.HTTPConnection, method: str, query: str = "", body: object = None) -> Any:
    connection.request(method, f"/v1/topics/{TOPIC}/records{query}", None if body is None else json.dumps(body))
    response = connection.getresponse()
    if response.status != 200:
        sys.exit(response.read().decode())
    return json.load(response)


def post() -> Steps:
    """Each step writes RECORDS, and waits for them."""
    connection, value = http.client.HTTPConnection(SERVERS.split(",")[0]), VALUE.decode()
    while True:
        over_http(connection, "POST", body={"records": [{"key": str(key), "value": value} for key in range(RECORDS)]})
        yield RECORDS


def post_of_kafka() -> Steps:
    producer = kafka_producer()
    while True:
        for key in range(RECORDS):
            producer.produce(TOPIC, VALUE, key=b"%d" % key)
        producer.flush()
        yield RECORDS


def get() -> Steps:
    fill()
    connection = http.client.HTTPConnection(SERVERS.split(",")[0])
    while True:
        page, count = {"cursor": "", "is_at_end": False}, 0
        while not page["is_at_end"]:
            page = over_http(connection, "GET", f"?limit=1000&cursor={page['cursor']}")
            count += len(page["records"])
        yield count


JOBS: dict[str, tuple[Callable[[], Steps], Callable[[], Steps]]] = {
    "transactions": (single_transactions, single_transactions_of_kafka), "copy": (copy, copy_of_kafka),
    "read": (read, read_of_kafka), "history": (history, history_of_kafka), "watch": (watch, watch_of_kafka),
    "post": (post, post_of_kafka), "get": (get, read_of_kafka),
}

steps = JOBS[JOB][CLIENT == "kafka"]()
next(steps)
began, took, done = time.monotonic(), 0.0, 0
for count in steps:
    took, done = time.monotonic() - began, done + count
    if took > SECONDS:
        break
print(json.dumps({"rate": done / took}), flush=True)
# A client that is closed in the middle of a loop would take its time.
os._exit(0)
