"""A consumer gets the messages and the headers that RabbitMQ would give it."""

import time

import pika
import pytest

from rabbitmq.brokers import next_message
from rabbitmq.subscription import Subscription


def headers_after_a_return(channel, queue, arguments):
    channel.queue_declare(queue, durable=True, arguments=arguments)
    channel.basic_publish("", queue, "job", pika.BasicProperties(headers={"id": "7"}))
    channel.basic_nack(next_message(channel, queue, auto_ack=False)[0].delivery_tag)
    return next_message(channel, queue)[1].headers


def test_only_a_queue_that_counts_deliveries_adds_their_number(channel):
    plain, counted = {"id": "7"}, {"id": "7", "x-delivery-count": 1}
    assert headers_after_a_return(channel, "classic", {}) == plain
    assert headers_after_a_return(channel, "quorum", {"x-queue-type": "quorum"}) == counted
    assert headers_after_a_return(channel, "limited", {"x-delivery-limit": 5}) == counted


@pytest.mark.quick
@pytest.mark.parametrize("prefetch", [1, 100])
def test_a_short_time_to_live_ends_only_while_no_consumer_has_room(channel, prefetch):
    channel.queue_declare("prices", durable=True, arguments={"x-message-ttl": 1})
    waiting = Subscription(channel, "prices", prefetch=prefetch)
    for number in range(10):
        channel.basic_publish("", "prices", str(number))
        waiting.until(str(number).encode())
        # This reply follows the acknowledgement.
        channel.queue_declare("prices", passive=True)

    channel.queue_declare("jobs", durable=True)
    channel.basic_publish("", "jobs", "first")
    busy = Subscription(channel, "jobs", prefetch=1, acks=False).until(b"first")
    # Behind a message without a time to live, only the delivery finds that it has expired.
    for body, expiration in [("second", None), ("stale", "1"), ("last", None)]:
        channel.basic_publish("", "jobs", body, pika.BasicProperties(expiration=expiration))
    time.sleep(0.01)
    for body in [b"second", b"last"]:
        channel.basic_ack(0, multiple=True)
        busy.until(body)
    assert busy.bodies == [b"first", b"second", b"last"]
