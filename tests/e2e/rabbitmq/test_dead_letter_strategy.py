"""With `at-least-once`, a dead letter stays in its queue until it has a route."""

import pika
import pytest
import requests
from harness import PATIENCE_SECONDS, wait_for

from rabbitmq.brokers import confirming, connection, drain, management, next_message, path

QUORUM = {"x-queue-type": "quorum"}
AT_LEAST_ONCE = {"dead-letter-exchange": "amq.fanout", "dead-letter-strategy": "at-least-once", "overflow": "reject-publish"}


def wait_for_stranded(nodes, host, count):
    def is_so():
        command = f"queue describe orders --vhost {host}"
        queue = nodes.json(command)
        return (queue["waiting"], queue["held"], nodes.run(command).count("stranded-dead-letters")) == (0, count, count)

    wait_for(f"{count} dead letters are stranded", is_so)


def reject_with_lease(nodes, host, node):
    def post(verb, **options):
        url = f"http://{nodes.address('http', node)}/v1/queues/orders/{verb}"
        response = requests.post(url, timeout=PATIENCE_SECONDS, **options)
        assert response.ok, response.text
        return response.json()

    message = wait_for("a message is leased", lambda: post("take", params={"virtual_host": host}).get("message"))
    post(f"held/{message['receipt']}/reject", json={"virtual_host": host})


@pytest.mark.parametrize("order", [{}, pytest.param({"x-order-by": "header:key"}, marks=pytest.mark.full)])
def test_dead_letters_from_all_nodes_outlast_a_purge_and_the_loss_of_each_node(trio, new_host, connect, order):
    host = new_host(trio)
    management(trio).put(path("policies", host, "safe"), pattern="orders", definition=AT_LEAST_ONCE)
    bodies = []
    for node in trio.nodes:
        with connection(trio, host, node=node) as opened:
            channel = confirming(opened)
            channel.queue_declare("orders", durable=True, arguments=QUORUM | order)
            for body in [b"%d amqp" % node, b"%d http" % node]:
                channel.basic_publish("", "orders", body)
                bodies.append(body)
            channel.basic_reject(next_message(channel, "orders", auto_ack=False)[0].delivery_tag, requeue=False)
            reject_with_lease(trio, host, node)
            wait_for_stranded(trio, host, len(bodies))
    for node in trio.nodes:
        trio.kill_node(node)
        trio.start_node(node)
        trio.wait_until_healthy()

    channel = confirming(connect(trio, host))
    assert (drain(channel, "orders"), channel.queue_purge("orders").method.message_count) == ([], 0)
    channel.queue_declare("dead", durable=True)
    channel.queue_bind("dead", "amq.fanout")
    wait_for_stranded(trio, host, 0)
    assert sorted(set(drain(channel, "dead"))) == bodies


def test_a_change_of_the_strategy_discards_them(broker, host, channel):
    management(broker).put(path("policies", host, "safe"), pattern="", definition=AT_LEAST_ONCE)
    channel.queue_declare("orders", durable=True, arguments=QUORUM)
    channel.basic_publish("", "orders", b"", pika.BasicProperties(expiration="1"))
    wait_for_stranded(broker, host, 1)
    management(broker).put(path("policies", host, "safe"), pattern="", definition=AT_LEAST_ONCE | {"dead-letter-strategy": "at-most-once"})
    wait_for_stranded(broker, host, 0)


@pytest.mark.parametrize(("queue", "strategy"), [("new", "at-least-one"), ("old", "at-least-once")])
def test_a_strategy_that_would_be_ignored_is_refused(channel, queue, strategy):
    channel.queue_declare("old", durable=True, arguments=QUORUM)
    with pytest.raises(pika.exceptions.ChannelClosedByBroker, match=r"406.*x-dead-letter-strategy"):
        channel.queue_declare(queue, durable=True, arguments=QUORUM | {"x-dead-letter-strategy": strategy})
