"""A deletion with `if_empty` and a confirmed message never both succeed."""

import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from pika.exceptions import ChannelClosedByBroker, NackError, UnroutableError

from rabbitmq.brokers import confirming, connection


def test_either_the_publisher_or_the_deletion_is_refused(broker, host):
    with connection(broker, host) as first, connection(broker, host) as janitor, ThreadPoolExecutor(1) as pool:
        publisher = confirming(first)

        def is_confirmed(queue, pause):
            # The pauses move the message through all steps of the deletion.
            time.sleep(pause)
            try:
                publisher.basic_publish("", queue, "job", mandatory=True)
            except NackError, UnroutableError:
                return False
            return True

        for number in range(120):
            queue, channel = f"jobs-{number}", janitor.channel()
            channel.queue_declare(queue, durable=True)
            channel.queue_declare(queue, passive=True)
            confirmed = pool.submit(is_confirmed, queue, number % 30 * 0.0003)
            try:
                channel.queue_delete(queue, if_empty=True)
            except ChannelClosedByBroker:
                confirmed.result()
            else:
                assert not confirmed.result(), queue


def test_a_queue_is_empty_only_once_its_last_message_is_acknowledged(broker, host):
    with connection(broker, host) as worker, connection(broker, host) as janitor:
        channel = confirming(worker)
        channel.queue_declare("jobs", durable=True)
        channel.basic_publish("", "jobs", "job")
        held, _, _ = channel.basic_get("jobs")
        with pytest.raises(ChannelClosedByBroker, match="not empty"):
            janitor.channel().queue_delete("jobs", if_empty=True)
        channel.basic_ack(held.delivery_tag)
        channel.queue_delete("jobs", if_empty=True)
