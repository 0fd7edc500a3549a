"""Policies with patterns. RabbitMQ 4.2 gives the same results."""

import pika
import pytest
from harness import wait_for

from rabbitmq.brokers import drain, management, next_message, path


@pytest.fixture
def api(broker):
    return management(broker)


def wait_for_policy(api, host, queue, name):
    def has_it():
        shown = api.get(path("queues", host, queue))
        return "effective_policy_definition" in shown and shown.get("policy") == name and shown

    return wait_for(f"{queue} has the policy {name}", has_it)


def test_a_policy_gives_an_exchange_an_alternate_until_it_is_deleted(api, host, channel):
    channel.exchange_declare("orders")
    channel.queue_declare("rest", durable=True)
    channel.queue_bind("rest", "amq.fanout")
    policy = {"pattern": r"^(?!amq\.)", "apply-to": "exchanges", "priority": 2, "definition": {"alternate-exchange": "amq.fanout"}}
    api.put(path("policies", host, "rest"), **policy)
    assert api.get(path("policies", host)) == [policy | {"name": "rest", "vhost": host}]
    channel.basic_publish("orders", "unknown", b"caught")
    channel.basic_publish("amq.direct", "unknown", b"not matched")
    api.delete(path("policies", host, "rest"))
    channel.basic_publish("orders", "unknown", b"too late")
    assert drain(channel, "rest") == [b"caught"]


def test_arguments_a_policy_and_an_operator_policy_combine(api, host, channel):
    channel.queue_declare("failed", durable=True)
    channel.queue_declare("eu.jobs", durable=True, arguments={"x-dead-letter-exchange": "", "x-max-length": 9})
    api.put(path("policies", host, "limit"), pattern="jobs", definition={"max-length": 5, "dead-letter-routing-key": "failed"})
    api.put(path("operator-policies", host, "limit"), pattern="jobs$", definition={"max-length": 1})
    for body in [b"old", b"new"]:
        channel.basic_publish("", "eu.jobs", body)
    assert next_message(channel, "failed")[2] == b"old"
    assert drain(channel, "eu.jobs") == [b"new"]


def test_a_queue_skips_a_policy_with_a_key_that_its_type_lacks(api, host, channel):
    for priority, definition in enumerate([{"max-length-bytes": 9000}, {"delivery-limit": 3}, {"max-age": "1h"}]):
        api.put(path("policies", host, *definition), pattern="", priority=priority, definition=definition)
    for kind, key in {"classic": "max-length-bytes", "quorum": "delivery-limit", "stream": "max-age"}.items():
        channel.queue_declare(kind, durable=True, arguments={"x-queue-type": kind})
        assert list(wait_for_policy(api, host, kind, key)["effective_policy_definition"]) == [key]


def test_the_overflow_of_a_policy_replaces_the_argument_only_for_a_quorum_queue(api, host, channel):
    def overfill(kind):
        channel.queue_declare(kind, durable=True, arguments={"x-queue-type": kind, "x-overflow": "drop-head"})
        for _ in range(5):
            channel.basic_publish("", kind, b"")

    api.put(path("policies", host, "full"), pattern="", definition={"overflow": "reject-publish", "max-length": 1})
    overfill("classic")
    with pytest.raises(pika.exceptions.NackError):
        overfill("quorum")


def test_a_policy_lets_an_existing_queue_expire(api, host, channel):
    for queue in ["kept", "tmp.1"]:
        channel.queue_declare(queue, durable=True)
    api.put(path("policies", host, "tidy"), pattern=r"^tmp\.", definition={"expires": 100})
    wait_for("only tmp.1 has expired", lambda: [queue["name"] for queue in api.get(path("queues", host))] == ["kept"])


def test_an_invalid_policy_is_refused(api, host):
    for kind, pattern, definition in [
        ("policies", "(", {"expires": 1}), ("policies", "", {}), ("policies", "", {"max-lenght": 1}),
        ("policies", "", {"message-ttl": "1"}), ("policies", "", {"max-age": "1d"}),
        ("operator-policies", "", {"dead-letter-exchange": "dead"}),
    ]:
        response = api.send("PUT", path(kind, host, "bad"), json={"pattern": pattern, "definition": definition})
        assert (response.status_code, api.get(path(kind, host))) == (400, []), definition
