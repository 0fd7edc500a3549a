"""Talks to nodes like RabbitMQ's programs: through AMQP and the management API."""

import ssl
import subprocess
import tomllib
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any
from urllib.parse import quote

import pika
import requests
from harness import PATIENCE_SECONDS, Cluster, DevCluster, free_ports, wait_for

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


class PasswordCluster(Cluster):
    """Requires logins, and lets RabbitMQ's clients and tools connect without TLS. Commands and `admin` have full access."""

    def __init__(self, folder: Path, size: int = 1, settings: Mapping[str, object] = {}) -> None:
        super().__init__(folder, size, {"amqp.allow_plaintext_passwords": "true", "http.api": "true", **settings})
        self.secrets = folder / "secrets"
        self.ports["management"] = free_ports(size)
        servers = self.addresses("grpc").split(",")
        subprocess.run([self.binary, "cluster", "prepare", *servers, "--out", self.secrets], check=True, capture_output=True)
        for node in self.nodes:
            self.settings[node]["listen.management"] = self.address("management", node)
            for name, text in tomllib.loads((self.secrets / f"node-{node}.toml").read_text())["tls"].items():
                self.settings[node][f"tls.{name}"] = self._save(f"node-{node}-{name}.pem", text)
        profile = tomllib.loads((self.secrets / "admin.toml").read_text())
        identity = self._save("admin.pem", profile["certificate"] + profile["key"])
        self.admin = Management(f"https://{self.address('http')}/api", verify=str(self.secrets / "ca.pem"), cert=identity)

    def api(self, user: str, password: str = PASSWORD) -> Management:
        return Management(f"http://{self.address('management')}/api", auth=(user, password))

    def _save(self, name: str, text: str) -> str:
        file = self.secrets / name
        file.touch(0o600)
        file.write_text(text)
        return str(file)

    def _access(self) -> str:
        return f"--profile={self.secrets}/admin.toml"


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
    with connection_to(nodes.ports["amqp"][node - 1], host, user, password, **options) as opened:
        yield opened


@contextmanager
def connection_to(port: int, host: str, user: str, password: str, **options: Any) -> Iterator[Any]:
    """Opens a blocking connection to any broker on 127.0.0.1."""
    patient: dict[str, Any] = {"heartbeat": 0, "socket_timeout": PATIENCE_SECONDS, "stack_timeout": PATIENCE_SECONDS}
    opened = pika.BlockingConnection(pika.ConnectionParameters(
        "127.0.0.1", port, host, pika.PlainCredentials(user, password), **(patient | options)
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
