"""The part of `write-data` that needs Kafka's and RabbitMQ's clients.

    write_client_data.py KAFKA_ADDRESS AMQP_ADDRESS

Prints a line when the node has stored everything. Then holds unacknowledged messages until it is killed.
"""

import signal
import sys

import pika
from confluent_kafka import Consumer, ShareConsumer

TEN_YEARS_MS = 10 * 365 * 24 * 60 * 60 * 1000
# Longer than the rest of `write-data`, so that the delay ends while no node runs.
SHORT_DELAY_MS = 30_000


def commit_in_a_classic_group(address: str) -> None:
    settings = {"group.id": "shipping", "group.protocol": "classic", "auto.offset.reset": "earliest"}
    consumer = Consumer({"bootstrap.servers": address, "enable.auto.commit": False, **settings})
    consumer.subscribe(["codecs"])
    assert len(consumer.consume(300, 60)) == 300
    consumer.commit(asynchronous=False)
    consumer.close()


def finish_records_in_a_share_group(address: str) -> None:
    consumer = ShareConsumer({"bootstrap.servers": address, "group.id": "packers"})
    consumer.subscribe(["relaxed"])
    left = 120
    while left > 0:
        left -= len(consumer.poll(1.0))
    consumer.commit_sync()
    consumer.close()


def fill_queues(address: str) -> pika.BlockingConnection:
    connection = pika.BlockingConnection(pika.URLParameters(f"amqp://guest:guest@{address}/%2F"))
    channel = connection.channel()
    channel.confirm_delivery()
    channel.queue_declare("failed", durable=True)
    arguments = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "failed", "x-delivery-limit": 7}
    channel.queue_declare("emails", durable=True, arguments=arguments)
    channel.exchange_declare("shop", "topic", durable=True)
    channel.queue_bind("emails", "shop", "order.*")
    for body in ["finished", "rejected", "unacknowledged", "returned", "waiting"]:
        channel.basic_publish("shop", "order.paid", body)

    channel.queue_declare("reminders", durable=True)
    channel.exchange_declare("later", "x-delayed-message", durable=True, arguments={"x-delayed-type": "direct"})
    channel.queue_bind("reminders", "later", "reminders")
    for body, delay_ms in [("due", SHORT_DELAY_MS), ("in ten years", TEN_YEARS_MS)]:
        channel.basic_publish("later", "reminders", body, pika.BasicProperties(headers={"x-delay": delay_ms}))

    channel.queue_declare("ordered-amqp", durable=True, arguments={"x-order-by": "routing-key"})
    for body in ["held", "behind"]:
        channel.basic_publish("", "ordered-amqp", body)
    assert channel.basic_get("ordered-amqp")[2] == b"held"

    finished, rejected, _, returned = (channel.basic_get("emails")[0].delivery_tag for _ in range(4))
    channel.basic_ack(finished)
    channel.basic_reject(rejected, requeue=False)
    channel.basic_reject(returned, requeue=True)
    # The node answers this after it has stored the outcomes.
    channel.queue_declare("emails", passive=True)
    return connection


commit_in_a_classic_group(sys.argv[1])
finish_records_in_a_share_group(sys.argv[1])
holder = fill_queues(sys.argv[2])
print("stored", flush=True)
signal.pause()
