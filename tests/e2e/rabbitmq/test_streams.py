"""Stream queues: as in RabbitMQ, and on the topics of other clients."""

import time
from datetime import UTC, datetime

import pika
import pytest
import requests
from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from harness import wait_for
from pika.exceptions import ChannelClosedByBroker, ConnectionClosedByBroker

from rabbitmq.brokers import PASSWORD, confirming, management, next_message, path
from rabbitmq.subscription import Subscription

OFFSET = "x-stream-offset"
FIRST = {OFFSET: "first"}


def declare(channel, name="log", **arguments):
    arguments = {"x-" + key.replace("_", "-"): value for key, value in arguments.items()}
    return channel.queue_declare(name, durable=True, arguments={"x-queue-type": "stream", **arguments}).method


def publish(channel, *bodies, **properties):
    for body in bodies:
        channel.basic_publish("", "log", str(body), pika.BasicProperties(**properties))


def counts(channel):
    declared = channel.queue_declare("log", passive=True).method
    return declared.message_count, declared.consumer_count


def kafka(nodes, **settings):
    return Producer({"bootstrap.servers": nodes.addresses("kafka"), **{name.replace("_", "."): value for name, value in settings.items()}})


def test_like_rabbitmq_each_consumer_starts_where_it_asks_to(channel):
    declare(channel)
    # A stream ignores the expiry, and replaces the header.
    publish(channel, 0, 1, 2, expiration="0", headers={OFFSET: 77})
    past, future = datetime(2000, 1, 1, tzinfo=UTC), datetime(2200, 1, 1, tzinfo=UTC)
    first_offsets = {None: 3, "next": 3, "first": 0, -5: 0, "last": 2, 1: 1, 4: 4, "1h": 0, past: 0, future: 3}
    consumers = {start: Subscription(channel, "log", {} if start is None else {OFFSET: start}) for start in first_offsets}
    publish(channel, 3, 4)
    for start, first in first_offsets.items():
        assert consumers[start].until(b"4").offsets == list(range(first, 5)), start


def test_like_rabbitmq_an_outcome_only_returns_credit(channel):
    declare(channel)
    publish(channel, *range(5))
    consumer = Subscription(channel, "log", FIRST, prefetch=1, acks=False)
    outcomes = [channel.basic_ack, channel.basic_nack, lambda tag: channel.basic_reject(tag, False), lambda _: channel.basic_recover(True)]
    for offset, outcome in enumerate(outcomes):
        assert consumer.until(b"%d" % offset).offsets == list(range(offset + 1))
        outcome(offset + 1)
    assert consumer.until(b"4").offsets == Subscription(channel, "log", FIRST).until(b"4").offsets == list(range(5))


@pytest.mark.parametrize(("code", "cause", "attempt"), [
    (406, "prefetch count is not set", lambda channel: Subscription(channel, "log", prefetch=0)),
    (406, "x-message-ttl", lambda channel: declare(channel, "other", message_ttl=1000)),
    (406, OFFSET, lambda channel: Subscription(channel, "log", {OFFSET: "2"})),
    (406, "x-priority", lambda channel: Subscription(channel, "log", {"x-priority": 1})),
    (540, "automatic acknowledgement", lambda channel: channel.basic_consume("log", print, auto_ack=True)),
    (540, "basic.get", lambda channel: channel.basic_get("log")),
    (540, "queue.purge", lambda channel: channel.queue_purge("log")),
])
def test_like_rabbitmq_a_stream_refuses(channel, code, cause, attempt):
    declare(channel)
    channel.basic_qos(prefetch_count=1)
    with pytest.raises((ChannelClosedByBroker, ConnectionClosedByBroker), match=cause) as refused:
        attempt(channel)
    assert refused.value.reply_code == code


def test_like_rabbitmq_a_filter_selects_messages(channel):
    declare(channel)
    for body, value in enumerate(["eu", None, "us", "asia", "eu"]):
        publish(channel, body, headers=value and {"x-stream-filter-value": value})
    for wanted, unfiltered, offsets in [("eu", False, [0, 4]), (["us", "eu"], False, [0, 2, 4]), ("eu", True, [0, 1, 4])]:
        arguments = FIRST | {"x-stream-filter": wanted, "x-stream-match-unfiltered": unfiltered}
        assert Subscription(channel, "log", arguments, prefetch=1).until(b"4").offsets == offsets


def test_like_rabbitmq_a_stream_takes_dead_letters_and_its_deletion_cancels_consumers(channel):
    declare(channel)
    channel.queue_bind("log", "amq.fanout")
    channel.queue_declare("jobs", durable=True, arguments={"x-dead-letter-exchange": "amq.fanout"})
    channel.basic_publish("", "jobs", "poison")
    channel.basic_reject(next_message(channel, "jobs", auto_ack=False)[0].delivery_tag, requeue=False)
    consumer = Subscription(channel, "log", FIRST, prefetch=1, acks=False).until(b"poison")
    assert consumer.headers[0]["x-first-death-queue"] == "jobs"
    channel.queue_delete("log")
    consumer.until_cancelled()


def test_consumers_share_the_prefetch_limit_of_their_channel(channel):
    declare(channel)
    publish(channel, *range(5))
    channel.basic_qos(prefetch_count=1, global_qos=True)
    Subscription(channel, "log")  # It has no messages, and must not keep the place.
    for consumer in [Subscription(channel, "log", FIRST) for _ in range(3)]:
        assert consumer.until(b"4").offsets == list(range(5))


def test_other_protocols_fill_and_show_a_stream_but_remove_nothing(broker, host, channel):
    declare(channel)
    queue, url = f"queue --vhost={host}", f"http://{broker.address('http')}/v1/queues/log"
    broker.run(f"{queue} put log", input="a\nb\n")
    Subscription(channel, "log", FIRST).until(b"b")
    for command in ["take log --count=1", "purge log --yes", "redrive log"]:
        assert "is a stream" in broker.attempt(f"{queue} {command}").stderr, command
    assert "is a stream" in requests.post(f"{url}/take", params={"virtual_host": host}).text
    assert len(requests.get(f"{url}/messages", {"virtual_host": host}).json()["messages"]) == 2
    described, listed = broker.json(f"{queue} describe log"), management(broker).get(path("queues", host, "log"))
    assert counts(channel) == (described["waiting"], described["consumers"]) == (listed["messages"], listed["consumers"]) == (2, 1)


def test_a_stream_on_a_partition_delivers_only_what_kafka_has_committed(broker, host, channel):
    broker.create_topic(host, 2)
    declare(channel, topic=host, partition=1)
    consumer, writer = Subscription(channel, "log"), kafka(broker, transactional_id=host, compression_type="zstd")
    writer.init_transactions()
    now_ms, old, new = int(time.time() * 1000), b"old" * 100, b"new" * 100
    for value, age_ms in [(old, 7_200_000), (b"aborted", 0), (new, 0), (b"aborted", 0)]:
        writer.begin_transaction()
        writer.produce(host, b"other", partition=0)
        writer.produce(host, value, partition=1, timestamp=now_ms - age_ms, headers={"trace": "7"})
        writer.flush()
        writer.abort_transaction() if value == b"aborted" else writer.commit_transaction()
    assert consumer.until(new).bodies == [old, new]
    assert consumer.headers == [{"trace": "7", OFFSET: 0}, {"trace": "7", OFFSET: 4}]
    for start in ["last", "1h", 1]:
        assert Subscription(channel, "log", {OFFSET: start}).until(new).bodies == [new], start


def test_a_read_only_stream_never_changes_its_topic(broker, host, connect, channel):
    broker.create_topic(host, 1)
    broker.run("produce", host, input="kept\n")
    declare(channel, topic=host, partition=0)
    for attempt in [lambda other: publish(other, "new"), lambda other: other.queue_bind("log", "amq.fanout")]:
        with pytest.raises(ChannelClosedByBroker, match="403"):
            attempt(confirming(connect(broker, host)))
    assert "read" in broker.attempt(f"queue --vhost={host} put log", input="new\n").stderr
    channel.queue_declare("jobs", durable=True, arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "log"})
    channel.basic_publish("", "jobs", "poison")
    channel.basic_reject(next_message(channel, "jobs", auto_ack=False)[0].delivery_tag, requeue=False)
    assert next_message(channel, "jobs")[2] == b"poison", "a dead letter that cannot be stored stays in its queue"
    consumer = Subscription(channel, "log", FIRST).until(b"kept")
    channel.queue_delete("log")
    consumer.until_cancelled()
    assert broker.records(host) == [("", "kept")]


def test_a_consumer_goes_on_at_the_oldest_message_after_deletion_has_overtaken_it(broker, host, connect):
    broker.create_topic(host, 1)
    channel = confirming(connect(broker))
    declare(channel, host)
    channel.basic_publish("", host, "0")
    consumer = Subscription(channel, host, FIRST, prefetch=1, acks=False).until(b"0")
    broker.run("produce", host, input="1\n2\n3\n")
    admin = AdminClient({"bootstrap.servers": broker.addresses("kafka")})
    for deleted in admin.delete_records([TopicPartition(host, 0, 3)]).values():
        deleted.result()
    channel.basic_ack(1)
    assert consumer.until(b"3").offsets == [0, 3]
    channel.queue_delete(host)


def test_permissions_open_a_stream_but_no_topic(guarded, new_host, connect):
    host, api = new_host(guarded), management(guarded)
    api.put(path("users", host), password=PASSWORD, tags="")
    api.put(path("permissions", host, host), configure=".*", write=".*", read=".*")
    guarded.create_topic(host, 1)
    channel = confirming(connect(guarded, host, host))
    with pytest.raises(ChannelClosedByBroker, match="403"):
        declare(connect(guarded, host, host).channel(), "own", topic=host, partition=0)
    api.put(path("queues", host, "given"), durable=True, arguments={"x-queue-type": "stream", "x-topic": host, "x-partition": 0})
    with pytest.raises(ChannelClosedByBroker, match="403"):
        Subscription(connect(guarded, host, host).channel(), "given")
    declare(channel)
    publish(channel, "open")
    consumer = Subscription(channel, "log", FIRST).until(b"open")
    api.put(path("permissions", host, host), configure=".*", write=".*", read="")
    publish(channel, "secret")
    assert consumer.until_cancelled().bodies == [b"open"]


def test_consumers_count_on_all_nodes_and_see_no_gap_or_repeat_when_the_leader_dies(trio, new_host, connect):
    host = new_host(trio)
    declare(connect(trio, host).channel())
    topic = trio.json(f"queue --vhost={host} describe log")["topic"]
    leader = trio.json("partition describe", f"{topic}-0")["leader_node_id"]
    one, other = (confirming(connect(trio, host, node=node)) for node in trio.nodes if node != leader)
    waiting, behind = Subscription(one, "log"), Subscription(other, "log", prefetch=2)
    publish(one, *range(10))
    waiting.until(b"9")
    wait_for("both nodes count both consumers", lambda: counts(one) == counts(other) == (10, 2))
    trio.kill_node(leader)
    try:
        publish(one, *range(10, 20))
        assert waiting.until(b"19").offsets == behind.until(b"19").offsets == list(range(20))
        other.close()
        wait_for("one consumer is left", lambda: counts(one) == (20, 1))
    finally:
        trio.start_node(leader)
        trio.wait_until_healthy()


def test_another_queue_can_have_its_own_use_for_the_arguments_that_name_a_topic(channel):
    channel.queue_declare("jobs", arguments={"x-topic": "billing", "x-partition": "north"})
    channel.basic_publish("", "jobs", "job")
    assert channel.basic_get("jobs")[2] == b"job"
