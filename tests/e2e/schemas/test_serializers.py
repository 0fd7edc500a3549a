"""Confluent's serializers read each other's records from topics with full validation, while nodes are killed.

The tests for all languages need go, a C compiler and npm, and take some minutes to install the clients.
"""

import itertools
import json
import shutil
from base64 import b64decode, b64encode
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
import requests
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition
from harness import PATIENCE_SECONDS, Cluster, page, wait_for

from schemas import orders
from schemas.serializers import Serializers

LANGUAGES = {"python": ["python"], "all_languages": ["python", "go", "javascript"]}
PLACES = ["prefix", "header"]


@pytest.fixture
def cluster(tmp_path):
    with Cluster(tmp_path, 3, {"http.api": "true"}) as running:
        yield running


@pytest.fixture(params=LANGUAGES)
def clients(request, cluster):
    if request.param == "all_languages" and not (shutil.which("go") and shutil.which("npm")):
        pytest.skip("go or npm is not installed")
    return [Serializers(cluster, language) for language in LANGUAGES[request.param]]


def test_records_with_references_stay_readable_while_nodes_die_and_versions_are_added(cluster, clients):
    for format, customer in orders.CUSTOMERS.items():
        register(cluster, f"customer-{format}", {"schemaType": format, "schema": json.dumps(customer)})
    topics = {format: Topic(cluster, f"orders-{format}") for format in orders.FORMATS}
    sent = {format: [] for format in orders.FORMATS}

    def write(client, format, version, place, nodes):
        record = orders.record(version, client.language)
        request = {"urls": urls(cluster, nodes), "topic": topics[format].name, "record": record, "place": place}
        written = client.ask(request | orders.schema(format, version))
        assert list(written["headers"]) == (["__value_schema_id"] if place == "header" else [])
        assert topics[format].produce(written) is None
        sent[format].append(record)

    def read_all(version, nodes):
        turns = itertools.cycle(nodes)
        for format, topic in topics.items():
            stored = topic.consume(len(sent[format]))
            for client, (written, record) in itertools.product(clients, zip(stored, sent[format])):
                request = {"urls": urls(cluster, [next(turns)]), "topic": topic.name} | written
                assert client.ask(request | orders.schema(format, version)) == record, (client.language, format)

    # Once for each format, the registry's leader dies just as a serializer sets out to register a version.
    for version, interrupted in enumerate(orders.FORMATS, 1):
        leader = wait_for("the registry has a leader", lambda: registry_leader(cluster))
        survivors = [node for node in cluster.nodes if node != leader]
        with ThreadPoolExecutor() as background:
            writing = background.submit(write, clients[0], interrupted, version, "prefix", survivors)
            cluster.kill_node(leader)
            writing.result()
        for format, client, (place, node) in itertools.product(orders.FORMATS, clients, zip(PLACES, survivors)):
            write(client, format, version, place, [node])
        if version == 1:
            read_all(version, survivors)
        cluster.start_node(leader)
        cluster.wait_until_healthy()

    cluster.kill()
    cluster.start()
    read_all(version, cluster.nodes)
    # Go sends Protobuf as text, and the others as descriptors. They must not have added a version each.
    assert versions(cluster, "customer.proto") == [1]
    for format, topic in topics.items():
        # Only JavaScript numbers the message after the map in another way, and so gets texts without the placeholder.
        has_twins = format == "PROTOBUF" and any(client.language == "javascript" for client in clients)
        assert versions(cluster, f"{topic.name}-value") == ([1, 2, 3, 4, 5, 6] if has_twins else [1, 2, 3])
        [written] = topic.consume(1)
        truncated = written | {"value": b64encode(b64decode(written["value"])[:-1])}
        assert topic.produce(truncated).code() == KafkaError.INVALID_RECORD


@pytest.mark.parametrize("clients", ["all_languages"], indirect=True)
def test_schemas_that_serializers_derive_from_their_values_are_read_by_all(cluster, clients):
    record = {"name": "Müller"}
    for (format, schema), writer in itertools.product(orders.CUSTOMERS.items(), clients):
        topic = Topic(cluster, f"{writer.language}-{format}")
        request = {"urls": urls(cluster, cluster.nodes), "topic": topic.name, "format": format, "schema": schema, "references": []}
        for place in PLACES:
            assert topic.produce(writer.ask(request | {"record": record, "place": place})) is None
        for reader, written in itertools.product(clients, topic.consume(len(PLACES))):
            assert reader.ask(request | written) == record, (topic.name, reader.language)


class Topic:
    """A new topic with full validation. It carries the bytes of all languages through Kafka's protocol."""

    def __init__(self, cluster, name):
        cluster.run("topic create", name, "--partitions=1", "--replication-factor=3", "--config=value.schema.validation=full")
        self.name = name
        self._settings = {"bootstrap.servers": cluster.addresses("kafka"), "reconnect.backoff.max.ms": 200, "log_level": 0}
        self._producer = Producer(self._settings | {"enable.idempotence": True})

    def produce(self, written):
        """Returns the node's error, or None."""
        errors = []
        headers = {name: b64decode(value) for name, value in written["headers"].items()}
        self._producer.produce(self.name, b64decode(written["value"]), headers=headers, on_delivery=lambda error, _: errors.append(error))
        assert self._producer.flush(PATIENCE_SECONDS) == 0
        return errors[0]

    def consume(self, count):
        with closing(Consumer(self._settings | {"group.id": "unused", "enable.auto.commit": False})) as consumer:
            consumer.assign([TopicPartition(self.name, 0, OFFSET_BEGINNING)])
            messages = consumer.consume(count, PATIENCE_SECONDS)
            assert [message.error() for message in messages] == [None] * count
            return [
                {"value": text(message.value()), "headers": {name: text(value) for name, value in message.headers() or []}}
                for message in messages
            ]


def text(data):
    return b64encode(data).decode()


def urls(cluster, nodes):
    return [f"http://{cluster.address('http', node)}" for node in nodes]


def registry_leader(cluster):
    return cluster.json("partition describe __highwater_schemas-0").get("leader_node_id")


def register(cluster, subject, body):
    def is_registered():
        answer = requests.post(f"http://{cluster.address('http')}/subjects/{subject}/versions", json=body, timeout=PATIENCE_SECONDS)
        assert answer.status_code in (200, 503), answer.text
        return answer.ok

    wait_for(f"{subject} is registered", is_registered)


def versions(cluster, subject):
    return json.loads(wait_for(f"{subject} is listed", lambda: page(cluster.ports["http"][0], f"subjects/{subject}/versions")))
