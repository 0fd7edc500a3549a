"""Lengths and rates, which each node knows only a part of."""

import requests
from harness import PATIENCE_SECONDS, wait_for
from http_api.api import Api

from rabbitmq.brokers import confirming, management, next_message, path


def totals(queue):
    return [queue["message_stats"][name] for name in ["publish", "deliver_get", "ack", "redeliver"]]


def test_messages_count_whichever_node_and_protocol_their_clients_use(trio, new_host, connect):
    host, api, worker = new_host(trio), management(trio), Api(trio, 3)
    channel = confirming(connect(trio, host, node=2))
    for name, kind in [("jobs", "quorum"), ("log", "stream")]:
        channel.queue_declare(name, durable=True, arguments={"x-queue-type": kind})
        channel.queue_bind(name, "amq.fanout")
    for _ in range(5):
        channel.basic_publish("amq.fanout", "", b"")
    channel.basic_nack(next_message(channel, "jobs", auto_ack=False)[0].delivery_tag)
    channel.basic_ack(next_message(channel, "jobs", auto_ack=False)[0].delivery_tag)
    channel.basic_reject(next_message(channel, "jobs", auto_ack=False)[0].delivery_tag, requeue=False)
    taken = worker.post(f"/queues/jobs/take?virtual_host={host}")["message"]
    worker.post(f"/queues/jobs/held/{taken['receipt']}/ack?virtual_host={host}")
    trio.run("queue take", "jobs", "--count=1", f"--vhost={host}")
    channel.basic_qos(prefetch_count=10)
    replay = channel.consume("log", arguments={"x-stream-offset": "first"}, inactivity_timeout=PATIENCE_SECONDS)
    channel.basic_ack(next(replay)[0].delivery_tag)

    def figures():
        return [[queue.get("messages"), queue.get("consumers"), *totals(queue)] for queue in api.get(path("queues", host))]

    wait_for("all is counted", lambda: figures() == [[1, 0, 5, 5, 3, 1], [5, 1, 5, 5, 1, 0]])
    stats = api.get(path("exchanges", host, "amq.fanout"))["message_stats"]
    assert (stats["publish_in"], stats["publish_out"]) == (5, 10)

    def has_rate():
        channel.basic_publish("", "jobs", b"")
        return api.get(path("queues", host, "jobs"))["message_stats"]["publish_details"]["rate"] > 0

    wait_for("the queue has a rate", has_rate)
    channel.queue_delete("jobs")
    channel.queue_declare("jobs", durable=True)
    assert totals(management(trio, node=2).get(path("queues", host, "jobs"))) == [0, 0, 0, 0]


def test_metrics_keep_equal_names_apart_and_quote_any_character(broker, host, connect):
    name, label = 'say "a\\b"', r'queue="say \"a\\b\""'
    for within, count in [("/", 1), (host, 2)]:
        channel = confirming(connect(broker, within))
        channel.queue_declare(name, durable=True)
        for _ in range(count):
            channel.basic_publish("", name, b"")
    expected = {f'highwater_exchange_received_messages_total{{exchange="amq.default",vhost="{host}"}} 2'}
    for metric in ["highwater_queue_waiting_messages", "highwater_queue_published_messages_total"]:
        expected |= {f"{metric}{{{label}}} 1", f'{metric}{{{label},vhost="{host}"}} 2'}
    url = f"http://{broker.address('http')}/metrics"
    wait_for("both are measured", lambda: expected <= set(requests.get(url, timeout=PATIENCE_SECONDS).text.splitlines()))
    management(broker).delete(path("queues", "/", name))
