"""Messages return to their queue if their consumer does not acknowledge them in time."""

import pytest
from harness import wait_for
from pika.exceptions import ChannelClosedByBroker

from rabbitmq.brokers import management, next_message, path
from rabbitmq.subscription import Subscription

TIMEOUT = "x-consumer-timeout"
SHORT = {TIMEOUT: 100}
LONG = {TIMEOUT: 3_600_000}


def fill(channel, queue, arguments):
    channel.queue_declare(queue, durable=True, arguments=arguments)
    channel.basic_publish("", queue, "job")


def test_the_consumer_decides_before_the_queue_and_the_queue_before_the_policy(broker, host, channel):
    management(broker).put(path("policies", host, "short"), pattern="^policy", definition={"consumer-timeout": 100})
    kept = {
        "none": ({"x-queue-type": "quorum"}, {}), "policy, queue": (LONG, {}), "queue, consumer": (SHORT, LONG),
        "turned off": (SHORT, {TIMEOUT: 0}), "forever": ({}, {TIMEOUT: 2**63 - 1}),
        "policy, turned off": ({TIMEOUT: 0}, {}), "policy, negative": ({TIMEOUT: -1}, {}), "negative": (SHORT, {TIMEOUT: -1}),
        "text": ({TIMEOUT: "100"}, {TIMEOUT: "100"}),
    }
    returned = {
        "policy": ({}, {}), "queue": (SHORT, {}), "consumer": (LONG, SHORT), "policy, empty": ({TIMEOUT: None}, {TIMEOUT: None}),
    }
    consumers = {}
    for queue, (of_queue, of_consumer) in (kept | returned).items():
        fill(channel, queue, of_queue)
        consumers[queue] = Subscription(channel, queue, of_consumer, acks=False).until(b"job")
    for queue in returned:
        consumers[queue].until_cancelled()
        assert next_message(channel, queue)[0].redelivered, queue
    # These have held their messages for longer.
    for queue in kept:
        assert (consumers[queue].is_cancelled, channel.basic_get(queue)[0]) == (False, None), queue


def test_a_late_acknowledgement_is_ignored_also_after_basic_get(channel):
    fill(channel, "jobs", SHORT)
    tag = next_message(channel, "jobs", auto_ack=False)[0].delivery_tag
    wait_for("the message is back", lambda: channel.queue_declare("jobs", passive=True).method.message_count == 1)
    channel.basic_ack(tag)
    channel.basic_nack(tag, multiple=True, requeue=False)
    assert next_message(channel, "jobs")[2] == b"job"
    with pytest.raises(ChannelClosedByBroker, match="unknown delivery tag"):
        channel.basic_ack(99)
        channel.basic_get("jobs")


def test_a_timeout_spares_a_new_consumer_with_the_same_tag(channel):
    fill(channel, "jobs", {})
    first = Subscription(channel, "jobs", SHORT, acks=False).until(b"job")
    channel.basic_cancel(first.tag)
    received = []
    channel.basic_consume("jobs", lambda *message: received.append(message), consumer_tag=first.tag)
    wait_for("the new consumer gets the message", lambda: channel.connection.process_data_events() or received)


@pytest.mark.parametrize("is_transactional", [False, True])
def test_the_channel_closes_if_the_client_knows_no_cancel_or_has_not_committed(broker, host, connect, channel, is_transactional):
    fill(channel, "jobs", SHORT)
    slow = connect(broker, host, client_properties={"capabilities": {"consumer_cancel_notify": is_transactional}}).channel()
    if is_transactional:
        slow.tx_select()
    with pytest.raises(ChannelClosedByBroker, match=r"406.*timed out"):
        for method, _, _ in slow.consume("jobs", inactivity_timeout=60):
            assert method
            if is_transactional:
                slow.basic_ack(method.delivery_tag)
    assert next_message(channel, "jobs")[2] == b"job"
