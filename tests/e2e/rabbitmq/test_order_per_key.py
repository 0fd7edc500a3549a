"""Each key's messages run one at a time and in order, with every protocol, through retries and the loss of a node."""

import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import Any

import pika
import pytest
import requests
from confluent_kafka import AcknowledgeType, KafkaException, Producer, ShareConsumer
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource
from harness import PATIENCE_SECONDS, Cluster, wait_for

from rabbitmq.brokers import confirming, connection, drain, next_message
from rabbitmq.subscription import Subscription

BY_HEADER = {"x-order-by": "header:account"}


def publish(channel: Any, queue: str, *bodies: str) -> None:
    """The first letter of each body is its key."""
    for body in bodies:
        channel.basic_publish("", queue, body, pika.BasicProperties(headers={"account": body[0]}))


def post(nodes: Cluster, target: str, **options: Any) -> Any:
    response = requests.post(f"http://{nodes.address('http')}/v1/queues/{target}", timeout=PATIENCE_SECONDS, **options)
    assert response.ok, response.text
    return response.json()


def test_all_protocols_give_the_same_key_and_take_turns_on_it(broker: Cluster, connect: Callable[..., Any]) -> None:
    broker.run("queue create turns --order-by header:account")
    assert broker.json("queue describe turns")["order_by"] == "header:account"
    channel = confirming(connect(broker))
    channel.basic_publish("", "turns", "amqp", pika.BasicProperties(headers={"account": 7}))
    broker.run("queue put turns grpc --key 7")
    producer = Producer({"bootstrap.servers": broker.address("kafka")})
    producer.produce("turns", "kafka", key="7")
    assert producer.flush(PATIENCE_SECONDS) == 0
    post(broker, "turns/messages", json={"messages": [{"body": "json", "key": "7", "ttl_ms": 600_000}]})
    post(broker, "turns/message?key=7", data="raw")

    def others_get_only_other_keys() -> None:
        assert not post(broker, "turns/take?wait_ms=0").get("message")
        broker.run("queue put turns other")
        assert broker.run("queue take turns --count 1") == "other\n"
        assert drain(channel, "turns") == []

    held, _, body = channel.basic_get("turns")
    assert body == b"amqp"
    others_get_only_other_keys()
    channel.basic_ack(held.delivery_tag)
    for outcome in ["requeue?delay_ms=100", "ack"]:
        leased = post(broker, "turns/take?wait_ms=20000")["message"]
        assert leased["body"] == "grpc"
        others_get_only_other_keys()
        post(broker, f"turns/held/{leased['receipt']}/{outcome}")
    settings = {"bootstrap.servers": broker.address("kafka"), "group.id": "turns", "share.acknowledgement.mode": "explicit"}
    with closing(ShareConsumer(settings)) as member:
        member.subscribe(["turns"])
        for acknowledgement in [AcknowledgeType.RELEASE, AcknowledgeType.ACCEPT]:
            records = wait_for("the member has records", lambda: list(member.poll(0.1)))
            assert [record.value() for record in records] == [b"kafka"]
            assert drain(channel, "turns") == []
            member.acknowledge(records[0], acknowledgement)
            member.commit_sync()
    assert broker.run("queue take turns --count 2") == "json\nraw\n"


def test_a_held_message_keeps_only_its_key_through_a_purge_and_a_timeout(channel: Any) -> None:
    channel.queue_declare("jobs", durable=True, arguments=BY_HEADER)
    publish(channel, "jobs", "a1", "a2")
    stuck = Subscription(channel.connection.channel(), "jobs", prefetch=1, acks=False).until(b"a1")
    assert channel.queue_purge("jobs").method.message_count == 1
    publish(channel, "jobs", "a3", "b1", "b2")
    assert [next_message(channel, "jobs")[2] for _ in range(2)] == [b"b1", b"b2"]
    assert drain(channel, "jobs") == []
    stuck.channel.close()
    slow = Subscription(channel.connection.channel(), "jobs", {"x-consumer-timeout": 100}, acks=False).until_cancelled()
    held, _, body = next_message(channel, "jobs", auto_ack=False)
    assert (slow.bodies, body) == ([b"a1"], b"a1")
    slow.channel.basic_ack(1)
    slow.channel.close()
    assert drain(channel, "jobs") == []
    channel.basic_ack(held.delivery_tag)
    assert next_message(channel, "jobs")[2] == b"a3"


def test_the_routing_key_orders_only_published_messages(broker: Cluster, host: str, channel: Any) -> None:
    channel.queue_declare("events", durable=True, arguments={"x-order-by": "routing-key"})
    channel.queue_bind("events", "amq.topic", "#")
    for body in ["a1", "a2", "b1"]:
        channel.basic_publish("amq.topic", body[0], body)
    broker.run("queue put events x y --ttl 1h --vhost", host)
    assert Subscription(channel, "events", acks=False).until(b"y").bodies == [b"a1", b"b1", b"x", b"y"]


def test_a_dead_letter_frees_its_key_and_has_it_again_after_a_redrive(broker: Cluster, connect: Callable[..., Any]) -> None:
    broker.run("queue create steps --order-by routing-key --dead-letter-queue steps.failed")
    channel, steps = confirming(connect(broker)), [b"%d" % step for step in range(6)]
    producer = Producer({"bootstrap.servers": broker.address("kafka"), "enable.idempotence": True})
    for step in steps:
        producer.produce("steps", step, key="a")
    assert producer.flush(PATIENCE_SECONDS) == 0
    for step in steps:
        held, _, body = next_message(channel, "steps", auto_ack=False)
        assert body == step
        channel.basic_reject(held.delivery_tag, requeue=False)
    wait_for("all have failed", lambda: broker.json("queue describe steps.failed")["waiting"] == len(steps))
    broker.run("queue redrive steps.failed")
    again = Subscription(channel, "steps").until(steps[-1])
    assert (again.bodies, {headers["x-order-key"] for headers in again.headers}) == (steps, {"a"})


@pytest.mark.parametrize("arguments", [
    {"x-order-by": "account"}, {"x-max-priority": 3}, {"x-queue-type": "stream"}, {"x-single-active-consumer": True},
])
def test_arguments_that_contradict_the_order_are_refused(channel: Any, arguments: dict[str, object]) -> None:
    with pytest.raises(pika.exceptions.ChannelClosedByBroker, match=r"406.*(x-order-by|order per key)"):
        channel.queue_declare("refused", durable=True, arguments=BY_HEADER | arguments)


@pytest.mark.parametrize("setting", ["durability=memory", "cleanup.policy=compact"])
def test_a_topic_that_can_lose_messages_cannot_have_an_ordered_queue(broker: Cluster, setting: str) -> None:
    name = setting.split("=")[1]
    broker.run(f"topic create {name}-first --partitions 1 --config {setting}")
    broker.run(f"queue create {name}-later --order-by routing-key")
    for command in [f"queue create {name}-first --order-by routing-key", f"topic alter {name}-later --set {setting}"]:
        refused = broker.attempt(command)
        assert refused.returncode != 0 and "order" in refused.stderr, refused.stderr


def test_no_default_compacts_the_adopted_topic_of_an_ordered_queue(broker: Cluster) -> None:
    broker.run("topic create adopted-in-order --partitions 1")
    broker.run("queue create adopted-in-order --order-by routing-key")
    admin = AdminClient({"bootstrap.servers": broker.address("kafka")})
    compact = ConfigEntry("log.cleanup.policy", "compact", incremental_operation=AlterConfigOpType.SET)
    [changed] = admin.incremental_alter_configs([ConfigResource("broker", "1", incremental_configs=[compact])]).values()
    with pytest.raises(KafkaException, match="order per key needs topic 'adopted-in-order'"):
        changed.result()


class Load:
    """A publisher that never waits for a confirm, and workers that return every tenth delivery."""

    KEYS = 200
    BACKLOG_MAX = 3000

    def __init__(self) -> None:
        self.sent = 0
        self.finished: Counter[int] = Counter()
        self.running: set[int] = set()
        self.is_publishing = self.is_working = True

    def done(self) -> int:
        return sum(list(self.finished.values()))

    def publish(self, nodes: Cluster, node: int) -> None:
        with connection(nodes, node=node) as opened:
            channel = opened.channel()
            while self.is_publishing:
                step, key = divmod(self.sent, self.KEYS)
                channel.basic_publish("", "load", b"%d" % step, pika.BasicProperties(headers={"account": key}))
                self.sent += 1
                while self.is_publishing and self.sent % 100 == 0 and self.sent > self.done() + self.BACKLOG_MAX:
                    time.sleep(0.005)

    def work(self, nodes: Cluster, node: int) -> None:
        held: list[tuple[Any, int, int]] = []

        def begin(channel: Any, method: Any, properties: Any, body: bytes) -> None:
            key = properties.headers["account"]
            assert key not in self.running and int(body) == self.finished[key], (key, body, self.finished[key])
            self.running.add(key)
            held.append((channel, method.delivery_tag, key))

        with connection(nodes, node=node) as opened:
            for channel in [opened.channel() for _ in range(4)]:
                channel.basic_qos(prefetch_count=20)
                channel.basic_consume("load", begin)
            while self.is_working:
                opened.sleep(0.005)
                while held:
                    channel, tag, key = held.pop()
                    self.running.remove(key)
                    if tag % 10 == 0:
                        channel.basic_nack(tag)
                    else:
                        self.finished[key] += 1
                        channel.basic_ack(tag)


def test_killing_the_leader_and_the_coordinator_under_load_repeats_and_reorders_nothing(tmp_path: Path) -> None:
    with Cluster(tmp_path, 3, {"groups.shards": 1}) as nodes, ThreadPoolExecutor() as pool:
        nodes.run("queue create load --order-by header:account")
        nodes.run("queue put load first second --key stuck")
        nodes.run("queue describe load")

        def leader(topic: str) -> int:
            return int(wait_for(f"{topic} has a leader", lambda: nodes.json("partition describe", f"{topic}-0")["leader_node_id"]))

        victims = {leader("load"), leader("__groups")}
        load, home = Load(), min(set(nodes.nodes) - victims)

        def wait_until_finished(messages: int) -> None:
            def is_reached() -> bool:
                for task in tasks:
                    if task.done():
                        task.result()
                return load.done() >= messages

            wait_for(f"{messages} messages are finished", is_reached)

        with connection(nodes, node=home) as opened:
            stuck = opened.channel()
            held, _, _ = next_message(stuck, "load", auto_ack=False)
            tasks = [pool.submit(load.publish, nodes, home), pool.submit(load.work, nodes, home)]
            try:
                for victim in victims:
                    nodes.wait_until_healthy()
                    wait_until_finished(load.done() + 1000)
                    nodes.kill_node(victim)
                    wait_until_finished(load.done() + 1000)
                    nodes.start_node(victim)
                load.is_publishing = False
                tasks[0].result()
                wait_until_finished(load.sent)
            finally:
                load.is_publishing = load.is_working = False
            tasks[1].result()
            stuck.basic_ack(held.delivery_tag)
            assert next_message(stuck, "load")[2] == b"second"
            assert drain(stuck, "load") == []


@pytest.mark.quick
def test_a_worker_declares_an_ordered_queue_without_knowing_its_order(broker: Cluster, host: str, channel: Any) -> None:
    broker.run(f"queue create created --vhost {host} --order-by header:account --delivery-limit 3 --dead-letter-queue failed")
    channel.queue_declare("created")
    channel.queue_declare("declared", durable=True, arguments=BY_HEADER)
    for queue in ["created", "declared"]:
        channel.queue_declare(queue, durable=True)
        publish(channel, queue, "a1", "a2", "b1")
        assert [next_message(channel, queue, auto_ack=False)[2] for _ in range(2)] == [b"a1", b"b1"]
        for name, value in {"x-order-by": "routing-key", "x-delivery-limit": 4}.items():
            with pytest.raises(pika.exceptions.ChannelClosedByBroker, match="406"):
                channel.connection.channel().queue_declare(queue, durable=True, arguments={name: value})
