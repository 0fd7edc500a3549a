"""Writes keyed records with the Python package or confluent-kafka, reads them in a group, and prints both rates as JSON.

    package_load.py blocking|asyncio|kafka SERVERS TOPIC RECORDS VALUE_BYTES

Each client is used as its README shows. The clock of a reader starts with its first record, so joining does not count.
"""

import asyncio
import json
import os
import sys
import time

import highwater_client
from confluent_kafka import Consumer, Producer

client, SERVERS, TOPIC = sys.argv[1:4]
RECORDS, VALUE_BYTES = map(int, sys.argv[4:6])
VALUE = os.urandom(VALUE_BYTES)
# The first record connects the writer.
TOTAL = RECORDS + 1


def rate_since(began: float) -> float:
    return RECORDS / (time.monotonic() - began)


def blocking() -> tuple[float, float]:
    with highwater_client.connect(SERVERS) as log:
        log.write(TOPIC, VALUE)
        began = time.monotonic()
        for number in range(RECORDS):
            log.send(TOPIC, VALUE, key=b"%d" % number)
        log.flush()
        write_rate, read = rate_since(began), 0
        for record in log.consume(TOPIC, group=TOPIC):
            read += bool(record.value)
            if read == 1:
                began = time.monotonic()
            elif read == TOTAL:
                return write_rate, rate_since(began)
    sys.exit("the consumer has stopped")


async def with_asyncio() -> tuple[float, float]:
    async with highwater_client.aio.connect(SERVERS) as log:
        await log.write(TOPIC, VALUE)
        began = time.monotonic()
        for number in range(RECORDS):
            await log.send(TOPIC, VALUE, key=b"%d" % number)
        await log.flush()
        write_rate, read = rate_since(began), 0
        async for record in log.consume(TOPIC, group=TOPIC):
            read += bool(record.value)
            if read == 1:
                began = time.monotonic()
            elif read == TOTAL:
                return write_rate, rate_since(began)
    sys.exit("the consumer has stopped")


def kafka() -> tuple[float, float]:
    producer = Producer({"bootstrap.servers": SERVERS, "enable.idempotence": True})
    producer.produce(TOPIC, VALUE)
    producer.flush()
    began = time.monotonic()
    for number in range(RECORDS):
        while True:
            try:
                producer.produce(TOPIC, VALUE, key=b"%d" % number)
                break
            except BufferError:
                producer.poll(0.005)
    producer.flush()
    write_rate, read = rate_since(began), 0
    # By default, a full queue stops fetches for a second, which would count against this client.
    consumer = Consumer({"bootstrap.servers": SERVERS, "group.id": TOPIC, "auto.offset.reset": "earliest", "fetch.queue.backoff.ms": 10})
    consumer.subscribe([TOPIC])
    while read < TOTAL:
        message = consumer.poll(60)
        if message is None:
            sys.exit(f"read {read} records instead of {TOTAL}")
        read += bool(message.value())
        if read == 1:
            began = time.monotonic()
    read_rate = rate_since(began)
    consumer.close()
    return write_rate, read_rate


rates = asyncio.run(with_asyncio()) if client == "asyncio" else {"blocking": blocking, "kafka": kafka}[client]()
print(json.dumps({"records": RECORDS, "write_rate": rates[0], "read_rate": rates[1]}))
