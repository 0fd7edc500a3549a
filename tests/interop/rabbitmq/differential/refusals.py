"""Requests that both brokers refuse. Programs tell the causes apart by RabbitMQ's words, so Highwater's text must begin with them."""

import json
import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pika
from pika.exceptions import ChannelClosedByBroker, ConnectionClosedByBroker
from rabbitmq.brokers import confirming, connection_to

from .broker import GUEST, Broker

RECORDED = Path(__file__).parent / "recorded/refusals.json"
# After these words, RabbitMQ prints an Erlang term or the type of a value on the wire. Highwater explains the fault instead.
ERLANG = re.compile(r"(invalid arg '[^']*'[^:]*:|invalid expiration '[^']*':|the value '[^']*'|invalid message:|x-match field value).*")

Request = Callable[[Any], object]


def declare(name: str, **arguments: object) -> Request:
    table = {f"x-{key.replace('_', '-')}": value for key, value in arguments.items()}
    return lambda channel: channel.queue_declare(name, durable=True, arguments=table)


def publish(exchange: str, **properties: Any) -> Request:
    return lambda channel: channel.basic_publish(exchange, "jobs", b"", pika.BasicProperties(**properties))


def consume(queue: str, **options: object) -> Request:
    return lambda channel: channel.basic_consume(queue, lambda *_: None, **options)


REQUESTS: dict[str, Request] = {
    "missing queue": lambda channel: channel.queue_declare("missing", passive=True),
    "get from a missing queue": lambda channel: channel.basic_get("missing"),
    "consumer of a missing queue": consume("missing"),
    "purge of a missing queue": lambda channel: channel.queue_purge("missing"),
    "binding to a missing queue": lambda channel: channel.queue_bind("missing", "control"),
    "missing exchange": lambda channel: channel.exchange_declare("missing", passive=True),
    "message to a missing exchange": publish("missing"),
    "binding from a missing exchange": lambda channel: channel.queue_bind("jobs", "missing"),
    "no queue named": lambda channel: channel.basic_get(""),
    "durable exchange": lambda channel: channel.exchange_declare("control", "topic", durable=True),
    "type of an exchange": lambda channel: channel.exchange_declare("control", "direct"),
    "auto-delete exchange": lambda channel: channel.exchange_declare("control", "topic", auto_delete=True),
    "internal exchange": lambda channel: channel.exchange_declare("control", "topic", internal=True),
    "alternate exchange": lambda channel: channel.exchange_declare("control", "topic", arguments={"alternate-exchange": "other"}),
    "transient queue": lambda channel: channel.queue_declare("jobs"),
    "auto-delete queue": lambda channel: channel.queue_declare("jobs", durable=True, auto_delete=True),
    "type of a queue": declare("jobs", queue_type="quorum"),
    "added argument": declare("jobs", message_ttl=1000),
    "added text": declare("jobs", dead_letter_exchange="dead"),
    "other argument": declare("short", message_ttl=2000),
    "missing argument": declare("short"),
    "added overflow": declare("jobs", overflow="reject-publish"),
    "negative argument": declare("new", max_length=-1),
    "text as a number": declare("new", message_ttl="soon"),
    "routing key without an exchange": declare("new", dead_letter_routing_key="dead"),
    "unknown type of a queue": declare("new", queue_type="fast"),
    "unknown type of an exchange": lambda channel: channel.exchange_declare("new", "fast"),
    "reserved queue": declare("amq.mine"),
    "reserved exchange": lambda channel: channel.exchange_declare("amq.mine"),
    "deletion of a predeclared exchange": lambda channel: channel.exchange_delete("amq.direct"),
    "binding from the default exchange": lambda channel: channel.queue_bind("jobs", ""),
    "declaration of the default exchange": lambda channel: channel.exchange_declare(""),
    "message to an internal exchange": publish("inner"),
    "exchange in use": lambda channel: channel.exchange_delete("control", if_unused=True),
    "queue in use": lambda channel: channel.queue_delete("taken", if_unused=True),
    "queue not empty": lambda channel: channel.queue_delete("jobs", if_empty=True),
    "queue of another connection": lambda channel: channel.basic_get("private"),
    "exclusive declaration of a shared queue": lambda channel: channel.queue_declare("jobs", durable=True, exclusive=True),
    "consumer beside an exclusive one": consume("taken"),
    "get from a stream": lambda channel: channel.basic_get("events"),
    "purge of a stream": lambda channel: channel.queue_purge("events"),
    "stream without acknowledgements": lambda channel: (channel.basic_qos(prefetch_count=1), consume("events", auto_ack=True)(channel)),
    "stream without a prefetch": consume("events"),
    "rule of a headers binding": lambda channel: channel.queue_bind("jobs", "amq.headers", arguments={"x-match": "some"}),
    "expiration": publish("", expiration="soon"),
    "copies": publish("", headers={"CC": "jobs"}),
    "reply without a consumer": publish("", reply_to="amq.rabbitmq.reply-to"),
    "replies with acknowledgements": consume("amq.rabbitmq.reply-to"),
    "priority of a consumer": consume("jobs", arguments={"x-priority": "high"}),
    "unknown delivery tag": lambda channel: (channel.basic_ack(7), channel.basic_qos()),
    "commit without a transaction": lambda channel: channel.tx_commit(),
    "transaction with confirms": lambda channel: channel.tx_select(),
    "prefetch size": lambda channel: channel.basic_qos(prefetch_size=1),
    "recovery without requeue": lambda channel: channel.basic_recover(requeue=False),
    "pause": lambda channel: channel.flow(False),
}


def reply_text(error: Any, host: str) -> str:
    return f"{error.reply_code} {error.reply_text.replace(host, 'HOST')}"


def common_words(text: str) -> str:
    return ERLANG.sub(r"\1", text)


def refusals(broker: Broker) -> dict[str, str]:
    with broker.new_host() as (host, connection):
        owner = confirming(connection)
        owner.exchange_declare("control", "topic")
        owner.exchange_declare("inner", internal=True)
        for request in [declare("jobs"), declare("taken"), declare("short", message_ttl=1000), consume("taken", exclusive=True), publish("")]:
            request(owner)
        declare("events", queue_type="stream")(owner)
        owner.queue_declare("private", exclusive=True)
        owner.queue_bind("jobs", "control")

        def attempt(request: Request) -> str:
            try:
                with connection_to(broker.amqp_port, host, *GUEST) as other:
                    request(confirming(other))
            except (ChannelClosedByBroker, ConnectionClosedByBroker) as error:
                return reply_text(error, host)
            return "accepted"

        return {name: attempt(request) for name, request in REQUESTS.items()}


def record(rabbitmq: Broker) -> None:
    RECORDED.write_text(json.dumps({name: common_words(text) for name, text in refusals(rabbitmq).items()}, indent=2) + "\n")


def differences(highwater: Broker) -> list[str]:
    """Compares with the recorded words of RabbitMQ."""
    expected = json.loads(RECORDED.read_text())
    return [
        f"{name}:\n  RabbitMQ:  {expected[name]}\n  Highwater: {text}"
        for name, text in refusals(highwater).items() if not text.startswith(expected[name])
    ]
