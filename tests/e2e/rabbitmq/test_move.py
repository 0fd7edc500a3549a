"""`highwater rabbitmq move`, with a second node in RabbitMQ's place. tests/interop/rabbitmq/migration moves from the real one."""

import json
import socket
import socketserver
import struct
import threading
import time
from contextlib import suppress
from decimal import Decimal

import pika
import pytest
from harness import DevCluster, Programs, wait_for

from rabbitmq.brokers import confirming, drain, management, next_message, path
from rabbitmq.subscription import Subscription


@pytest.fixture(scope="module")
def source(tmp_path_factory):
    with DevCluster(tmp_path_factory.mktemp("source")) as running:
        yield running


@pytest.fixture
def old(source, host, connect):
    management(source).put(path("vhosts", host))
    return confirming(connect(source, host))


@pytest.fixture
def move(source, host, tmp_path):
    return f"rabbitmq move --from=amqp://guest:secret@{source.address('amqp')}/{host} --state={tmp_path}/state"


@pytest.fixture
def api(source):
    return f"--api=http://{source.address('http')}"


@pytest.fixture
def programs(tmp_path):
    with Programs(tmp_path) as running:
        yield running


def fill(channel, queue, numbers):
    bodies = [b"%04d" % number for number in numbers]
    with channel.connection.channel() as batch:
        batch.tx_select()
        for body in bodies:
            batch.basic_publish("", queue, body)
        batch.tx_commit()
    return bodies


def length(channel, queue):
    return channel.queue_declare(queue, passive=True).method.message_count


@pytest.mark.parametrize("has_api", [False, True])
def test_messages_keep_their_order_exchange_routing_key_and_properties(broker, channel, old, move, api, has_api):
    for side in [old, channel]:
        side.queue_declare("jobs")
    old.queue_bind("jobs", "amq.topic", "#")
    sent = pika.BasicProperties(
        "text/plain", "utf-8", {"price": Decimal("1.5"), "nested": {"list": [1, None, b"\xff"]}}, 2, 3, "correlation", "replies",
        "600000", "id", 1_700_000_000, "type", "guest", "app",
    )
    old.basic_publish("amq.topic", "eu.zürich", b"\0" * 1_500_000, sent)
    bodies = fill(old, "jobs", range(20))
    [moved] = broker.json(move, *[api][:has_api])["queues"]
    assert (moved["moved"], moved["left"], length(old, "jobs")) == (21, 0, 0)
    method, properties, body = next_message(channel, "jobs")
    assert (method.exchange, method.routing_key, properties, body) == ("amq.topic", "eu.zürich", sent, b"\0" * 1_500_000)
    assert drain(channel, "jobs") == bodies


@pytest.mark.parametrize(("victim", "limit"), [
    ("mover", {"x-max-length": 10}),
    ("source", {"x-max-length-bytes": 42}),
    ("target", {"x-max-length": 10, "x-overflow": "reject-publish"}),
])
def test_a_full_queue_makes_the_move_wait_and_a_kill_loses_nothing(
    broker, source, host, channel, old, connect, move, api, programs, victim, limit
):
    old.queue_declare("jobs", durable=True)
    channel.queue_declare("jobs", durable=True, arguments=limit)
    bodies, arrived = fill(old, "jobs", range(18)), []
    mover = programs.start("move", broker.command(move, api, "--follow"))
    wait_for("the queue is full", lambda: length(channel, "jobs") == 10, watching=programs)
    killed = {"mover": mover, "source": source, "target": broker}[victim]
    killed.kill()
    killed.start()
    channel = connect(broker, host).channel()
    wait_for("all have arrived", lambda: arrived.extend(drain(channel, "jobs")) or set(arrived) == set(bodies), watching=programs)
    assert list(dict.fromkeys(arrived)) == bodies


def test_a_message_on_its_last_delivery_survives_the_death_of_the_mover(broker, channel, old, move, programs, tmp_path):
    old.queue_declare("jobs", durable=True, arguments={"x-queue-type": "quorum", "x-delivery-limit": 1})
    channel.queue_declare("jobs", arguments={"x-max-length": 1})
    fill(channel, "jobs", [0])
    bodies = fill(old, "jobs", [1])
    old.basic_reject(next_message(old, "jobs", auto_ack=False)[0].delivery_tag)
    mover = programs.start("move", broker.command(move, "--follow"))
    wait_for("the message is saved", lambda: list(tmp_path.glob("state/*.held")), watching=programs)
    mover.kill()
    assert (drain(old, "jobs"), drain(channel, "jobs")) == ([], [b"0000"])
    broker.run(move)
    assert (drain(channel, "jobs"), list(tmp_path.glob("state/*"))) == (bodies, [])


def test_no_last_delivery_stays_unread_while_the_move_waits_for_room(broker, host, channel, old, move, api, programs):
    old.queue_declare("jobs", durable=True, arguments={"x-queue-type": "quorum", "x-delivery-limit": 1})
    channel.queue_declare("jobs")
    management(broker).put(path("policies", host, "short"), pattern="jobs", definition={"max-length": 10})
    # More than the mover prefetches.
    bodies = fill(old, "jobs", range(520))
    Subscription(old.connection.channel(), "jobs", prefetch=len(bodies), acks=False).until(bodies[-1]).channel.close()
    mover = programs.start("move", broker.command(move, api, "--follow"))
    wait_for("the move waits", lambda: "maximum length" in mover.printed(), watching=programs)
    mover.kill()
    wait_for("the source has noticed", lambda: old.queue_declare("jobs", passive=True).method.consumer_count == 0)
    management(broker).delete(path("policies", host, "short"))
    broker.run(move, api)
    assert set(Subscription(channel, "jobs").until(bodies[-1]).bodies) == set(bodies)


def test_a_stream_is_copied_once_and_never_again_by_accident(broker, channel, old, move, tmp_path):
    for side in [old, channel]:
        side.queue_declare("log", durable=True, arguments={"x-queue-type": "stream"})
    for numbers in [range(600), range(600, 603)]:
        fill(old, "log", numbers)
        assert broker.json(move)["queues"][0]["moved"] == len(numbers)
    next(tmp_path.glob("state/*.offset")).unlink()
    assert "--state" in broker.attempt(move).stderr
    assert (length(old, "log"), length(channel, "log")) == (603, 603)


class SlowStreamWithStoredOffset(socketserver.BaseRequestHandler):
    """Relays a connection. It counts one message more than there are, and lets answers overtake the first deliveries."""

    DECLARE_OK, DELIVER = struct.pack(">HH", 50, 11), struct.pack(">HH", 60, 60)
    DELAY_SECONDS = 2

    def handle(self):
        with suppress(OSError), socket.create_connection(self.server.source) as source:
            threading.Thread(target=self.pass_replies, args=[source], daemon=True).start()
            while data := self.request.recv(65536):
                source.sendall(data)
            source.shutdown(socket.SHUT_RDWR)

    def pass_replies(self, source):
        held = b""
        with suppress(OSError), source.makefile("rb") as frames:
            while len(head := frames.read(7)) == 7:
                rest = bytearray(frames.read(int.from_bytes(head[3:]) + 1))
                if head[0] != 1 or rest.startswith(self.DELIVER):
                    held += head + rest
                    self.server.due = self.server.due or time.monotonic() + self.DELAY_SECONDS
                else:
                    if rest.startswith(self.DECLARE_OK):
                        rest[-9:-5] = struct.pack(">I", int.from_bytes(rest[-9:-5]) + 1)
                    self.request.sendall(head + rest)
                if held and time.monotonic() >= self.server.due:
                    self.request.sendall(held)
                    held = b""


def test_a_stream_that_ends_with_a_stored_offset_is_copied_to_its_last_message(broker, source, channel, old, move):
    for side in [old, channel]:
        side.queue_declare("log", durable=True, arguments={"x-queue-type": "stream"})
    fill(old, "log", range(100))
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), SlowStreamWithStoredOffset) as relay:
        relay.source, relay.due, relay.daemon_threads = ("127.0.0.1", source.ports["amqp"][0]), None, True
        threading.Thread(target=relay.serve_forever, daemon=True).start()
        try:
            done = broker.attempt(move.replace(source.address("amqp"), f"127.0.0.1:{relay.server_address[1]}"), "--output=json")
        finally:
            relay.shutdown()
    assert done.returncode == 0 and done.stderr.count("delivered 1 message fewer than RabbitMQ counts") == 1, done.stderr
    [copied] = json.loads(done.stdout)["queues"]
    assert (copied["moved"], copied["left"], length(channel, "log")) == (100, 0, 100)


def test_queues_that_cannot_move_are_named_and_keep_their_messages(broker, channel, old, move, api):
    for queue in ["fine", "forgotten", "once"]:
        old.queue_declare(queue, auto_delete=True)
        fill(old, queue, [1])
    channel.queue_declare("fine")
    channel.queue_declare("once", durable=True, arguments={"x-queue-type": "quorum", "x-delivery-limit": 0})
    done = broker.attempt(move, api, "--output=json")
    assert done.returncode == 1 and "rabbitmq import" in done.stderr and "delivery limit is 0" in done.stderr
    assert [queue["left"] for queue in json.loads(done.stdout)["queues"]] == [0, 1, 1]
    assert [length(old, queue) for queue in ["fine", "forgotten", "once"]] == [0, 1, 1]


def test_a_wrong_address_fails_at_once_and_shows_no_password(broker, source, channel):
    channel.queue_declare("jobs")
    for url, cause in [(f"amqp://a:secret@{source.address('http')}", "AMQP 0-9-1"), ("amqp://a:1/secret@127.0.0.1", "%2F")]:
        done = broker.attempt("rabbitmq move --from", url)
        assert done.returncode == 1 and cause in done.stderr and "secret" not in done.stderr
