"""Talks to nodes like RabbitMQ's programs: through AMQP and the management API."""

from __future__ import annotations

import ssl
import tomllib
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any
from urllib.parse import quote

import pika
import requests
from harness import PATIENCE_SECONDS, Cluster, DevCluster, wait_for

PASSWORD = "correct horse battery staple"


class Management:
    """The API below `/api`. The options are those of `requests`, and apply to each request."""

    def __init__(self, url: str, **options: Any) -> None:
        self.url = url
        self.options = options

    def send(self, method: str, target: str, **options: Any) -> requests.Response:
        return requests.request(method, self.url + target, timeout=PATIENCE_SECONDS, **(self.options | options))

    def call(self, method: str, target: str, **options: Any) -> Any:
        """Returns the body of a response, which must report success."""
        response = self.send(method, target, **options)
        assert response.ok, f"{method} {target}: {response.status_code} {response.text}"
        return response.json() if response.content else None

    def get(self, target: str, /, **query: object) -> Any:
        return self.call("GET", target, params=query or None)

    def put(self, target: str, /, **body: object) -> Any:
        return self.call("PUT", target, json=body)

    def post(self, target: str, /, **body: object) -> Any:
        return self.call("POST", target, json=body)

    def delete(self, target: str) -> None:
        self.call("DELETE", target)


def path(*names: str) -> str:
    """For example, `path("queues", "/", "jobs")` is `/queues/%2F/jobs`."""
    return "".join(f"/{quote(name, safe='')}" for name in names)


def management(nodes: Cluster, user: str | None = None, password: str = PASSWORD, *, node: int = 1) -> Management:
    """Without a user, the client has full access."""
    address = nodes.address("http", node)
    if not (authority := _authority(nodes)):
        return Management(f"http://{address}/api", auth=(user or "guest", password))
    if user:
        return Management(f"https://{address}/api", verify=authority, auth=(user, password))
    profile = tomllib.loads((nodes.folder / "secrets/admin.toml").read_text())
    identity = nodes.folder / "admin.pem"
    identity.write_text(profile["certificate"] + profile["key"])
    return Management(f"https://{address}/api", verify=authority, cert=str(identity))


@contextmanager
def connection(
    nodes: Cluster, host: str = "/", user: str = "guest", password: str = PASSWORD, *, node: int = 1, **options: Any
) -> Iterator[Any]:
    """Opens a blocking connection, with TLS if the nodes have it. The options are those of pika."""
    if authority := _authority(nodes):
        options["ssl_options"] = pika.SSLOptions(ssl.create_default_context(cafile=authority), "127.0.0.1")
    patient = {"heartbeat": 0, "socket_timeout": PATIENCE_SECONDS, "stack_timeout": PATIENCE_SECONDS}
    opened = pika.BlockingConnection(pika.ConnectionParameters(
        "127.0.0.1", nodes.ports["amqp"][node - 1], host, pika.PlainCredentials(user, password), **(patient | options)
    ))
    try:
        yield opened
    finally:
        with suppress(pika.exceptions.AMQPError):
            opened.close()


def confirming(opened: Any) -> Any:
    """Returns a new channel, whose `basic_publish` waits until the message is stored."""
    channel = opened.channel()
    channel.confirm_delivery()
    return channel


def next_message(channel: Any, queue: str, auto_ack: bool = True) -> Any:
    """Waits for a message. Returns its method, its properties and its body."""
    return wait_for(f"{queue} has a message", lambda: got if (got := channel.basic_get(queue, auto_ack))[0] else None)


def drain(channel: Any, queue: str) -> list[bytes]:
    """Takes the messages that wait now, and returns their bodies."""
    return list(iter(lambda: channel.basic_get(queue, auto_ack=True)[2], None))


def _authority(nodes: Cluster) -> str | None:
    return str(nodes.folder / "secrets/ca.pem") if isinstance(nodes, DevCluster) and nodes.profile else None
