"""The exchange type `x-consistent-hash`. RabbitMQ 4.2 gives the same results."""

import pika
import pytest

from rabbitmq.brokers import drain

QUEUES = ["left", "right"]
KEYS = range(1, 13)


@pytest.mark.parametrize(("arguments", "keyed"), [
    ({}, lambda key: {}),
    ({"hash-header": "user"}, lambda key: {"headers": {"user": key}}),
    ({"hash-property": "message_id"}, lambda key: {"message_id": str(key)}),
    ({"hash-property": "correlation_id"}, lambda key: {"correlation_id": str(key)}),
    ({"hash-property": "timestamp"}, lambda key: {"timestamp": key}),
])
def test_each_key_reaches_one_queue_also_behind_another_exchange(channel, arguments, keyed):
    channel.exchange_declare("spread", "x-consistent-hash", arguments=arguments)
    channel.exchange_bind("spread", "amq.fanout")
    for exchange in ["spread", "amq.fanout"]:
        # Programs bind again at each start, which must not move a key.
        for queue in QUEUES:
            channel.queue_declare(queue, durable=True)
            channel.queue_bind(queue, "spread", "5")
        for key in KEYS:
            channel.basic_publish(exchange, exchange if arguments else str(key), str(key), pika.BasicProperties(**keyed(key)))
    left, right = (list(map(int, drain(channel, queue))) for queue in QUEUES)
    assert left and right and set(left).isdisjoint(right)
    assert sorted(left + right) == sorted([*KEYS, *KEYS])
    channel.basic_publish("spread", "", b"no key")
    assert drain(channel, "left") + drain(channel, "right") == [b"no key"]


def test_invalid_weights_and_arguments_close_the_channel(channel):
    channel.exchange_declare("spread", "x-consistent-hash")
    channel.queue_declare("left", durable=True)
    for weight in ["heavy", "0", "-1", "1.5"]:
        with pytest.raises(pika.exceptions.ChannelClosedByBroker, match="406"):
            channel.connection.channel().queue_bind("left", "spread", weight)
    for arguments in [{"hash-property": "app_id"}, {"hash-property": "message_id", "hash-header": "user"}]:
        with pytest.raises(pika.exceptions.ChannelClosedByBroker, match="406"):
            channel.connection.channel().exchange_declare("bad", "x-consistent-hash", arguments=arguments)
