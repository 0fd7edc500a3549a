"""Uses a node through one protocol, and fails unless it reads what it has written. Runs in the namespace of its caller.

  client.py PROTOCOL HOST:PORT NAME [LOGIN]

NAME is a topic, or for RabbitMQ's protocols a new queue. LOGIN is a profile from `highwater user create`, and turns TLS on.
"""

import base64
import json
import ssl
import sys
import tomllib
import urllib.request
import uuid
from pathlib import Path
from typing import Any

import pika
from confluent_kafka import Consumer, Producer
from harness import BINARY, wait_for
from shell import run

SECONDS = 60


class Client:
    def __init__(self, address: str, name: str, profile: str | None = None) -> None:
        self.address = address
        self.name = name
        self.profile = profile
        self.login = tomllib.loads(Path(profile).read_text()) if profile else {"user": "guest", "password": "guest"}
        self.tls = ssl.create_default_context(cadata=self.login["ca"]) if profile else None
        self.value = f"record {uuid.uuid4()}"

    def grpc(self) -> None:
        options = ["--server", self.address, *(["--profile", self.profile] if self.profile else [])]
        run(BINARY, "produce", self.name, *options, stdin=self.value)
        assert self.value in run(BINARY, "consume", self.name, "--from", "earliest", "--until-end", *options)

    def kafka(self) -> None:
        """Writes to every partition, so that it needs every leader. Prints the brokers that the node advertises."""
        settings: dict[str, Any] = {"bootstrap.servers": self.address}
        if self.tls:
            settings |= {
                "security.protocol": "SASL_SSL", "sasl.mechanisms": "SCRAM-SHA-256", "ssl.ca.pem": self.login["ca"],
                "sasl.username": self.login["user"], "sasl.password": self.login["password"],
            }
        producer = Producer(settings)
        producer.produce(self.name, b"creates the topic")
        assert producer.flush(SECONDS) == 0
        cluster = producer.list_topics(self.name, SECONDS)
        missing = set(cluster.topics[self.name].partitions)
        for partition in missing:
            producer.produce(self.name, self.value.encode(), partition=partition)
        assert missing and producer.flush(SECONDS) == 0
        consumer = Consumer(settings | {"group.id": str(uuid.uuid4()), "auto.offset.reset": "earliest"})
        consumer.subscribe([self.name])

        def has_read_all() -> bool:
            missing.difference_update(each.partition() for each in consumer.consume(100, 0.2) if each.value() == self.value.encode())
            return not missing

        wait_for("the group has read all partitions", has_read_all, SECONDS)
        consumer.close()
        print(*sorted(f"{broker.host}:{broker.port}" for broker in cluster.brokers.values()))

    def amqp(self) -> None:
        host, port = self.address.split(":")
        credentials = pika.PlainCredentials(self.login["user"], self.login["password"])
        parameters = pika.ConnectionParameters(host, int(port), credentials=credentials)
        if self.tls:
            parameters.ssl_options = pika.SSLOptions(self.tls, host)
        with pika.BlockingConnection(parameters) as connection:
            channel = connection.channel()
            channel.confirm_delivery()
            channel.queue_declare(self.name, durable=True)
            channel.basic_publish("", self.name, self.value)
            _, _, body = next(channel.consume(self.name, auto_ack=True, inactivity_timeout=SECONDS))
            assert body == self.value.encode()

    def console(self) -> None:
        assert "<title>Highwater" in self._http("GET", "/")
        self._http("POST", f"/v1/topics/{self.name}/records", {"records": [{"value": self.value}]})
        assert self.value in self._http("GET", f"/v1/topics/{self.name}/records?newest_first=true")

    def management(self) -> None:
        self._http("PUT", f"/api/queues/%2F/{self.name}", {"durable": True})
        message = {"routing_key": self.name, "payload": self.value, "payload_encoding": "string", "properties": {}}
        self._http("POST", "/api/exchanges/%2F/amq.default/publish", message)
        take = {"count": 1, "ackmode": "ack_requeue_false", "encoding": "auto"}
        wait_for("the message arrives", lambda: self.value in self._http("POST", f"/api/queues/%2F/{self.name}/get", take), SECONDS)

    def _http(self, method: str, path: str, body: object = None) -> str:
        url = f"{'https' if self.tls else 'http'}://{self.address}{path}"
        password = base64.b64encode(f"{self.login['user']}:{self.login['password']}".encode()).decode()
        headers = {"Authorization": f"Basic {password}", "Content-Type": "application/json"}
        request = urllib.request.Request(url, json.dumps(body).encode() if body else None, headers, method=method)
        with urllib.request.urlopen(request, timeout=SECONDS, context=self.tls) as response:
            return str(response.read().decode())


if __name__ == "__main__":
    getattr(Client(*sys.argv[2:]), sys.argv[1])()
