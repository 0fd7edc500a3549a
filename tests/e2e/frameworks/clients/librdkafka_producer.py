"""An idempotent librdkafka producer. Writes each number to the topic in its argument, without waiting for the one before.

A fatal error of librdkafka raises an exception, which ends the program.
"""

import os
import queue
import sys
import threading

from confluent_kafka import Producer
from events import report_send

POLL_SECONDS = 0.005


def read_numbers(numbers: queue.SimpleQueue[str]) -> None:
    for line in sys.stdin:
        numbers.put(line.strip())


def main(topic: str) -> None:
    producer = Producer({"bootstrap.servers": os.environ["SERVERS"], "enable.idempotence": True})
    numbers: queue.SimpleQueue[str] = queue.SimpleQueue()
    reader = threading.Thread(target=read_numbers, args=[numbers], daemon=True)
    reader.start()
    while reader.is_alive():
        while not numbers.empty():
            producer.produce(topic, numbers.get(), on_delivery=lambda error, record: report_send(record.value().decode(), error))
        producer.poll(POLL_SECONDS)


if __name__ == "__main__":
    main(sys.argv[1])
