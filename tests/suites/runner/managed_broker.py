"""A broker on RabbitMQ's ports, with logins and the management API: Highwater, or RabbitMQ itself for comparison."""

from __future__ import annotations

import json
import os
import tomllib
import urllib.request
from base64 import b64encode
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

from harness import BINARY, Cluster, Failure, Programs, install, wait_for

from .nodes import FIRST_PORT

AMQP = "127.0.0.1:5672"
MANAGEMENT = "127.0.0.1:15672"
USER = "guest"
# The path of `rabbitmq-server`, if RabbitMQ takes the place of Highwater.
RABBITMQ_SERVER = os.environ.get("RABBITMQ_SERVER")
PLUGINS = "[rabbitmq_management,rabbitmq_shovel_management,rabbitmq_federation_management]."
# RabbitMQ loads hundreds of modules.
START_SECONDS_MAX = 300


@dataclass(frozen=True)
class ManagedBroker:
    """Starts with these definitions, in place of the suites' scripts for `rabbitmqctl`. Each password is the user's name."""

    cluster_name: str
    hosts: Sequence[str]
    tags_by_user: Mapping[str, str]

    @contextmanager
    def running(self, folder: Path) -> Iterator[None]:
        folder.mkdir()
        definitions = folder / "definitions.json"
        definitions.write_text(json.dumps({
            "global_parameters": [{"name": "cluster_name", "value": self.cluster_name}],
            "vhosts": [{"name": host} for host in self.hosts],
            "users": [{"name": user, "password": user, "tags": tags} for user, tags in self.tags_by_user.items()],
            "permissions": [
                {"user": user, "vhost": host, "configure": ".*", "write": ".*", "read": ".*"}
                for user in self.tags_by_user for host in self.hosts
            ],
        }))
        with rabbitmq(Path(RABBITMQ_SERVER), definitions) if RABBITMQ_SERVER else highwater(definitions):
            yield


@contextmanager
def highwater(definitions: Path) -> Iterator[None]:
    folder = definitions.parent
    # Only a node with certificates checks logins.
    install([BINARY, "cluster", "prepare", f"127.0.0.1:{FIRST_PORT}"], folder)
    tls = tomllib.loads(next(folder.glob("*/node-*.toml")).read_text())["tls"]
    settings = {
        "listen.amqp": AMQP, "listen.management": MANAGEMENT, "http.api": "true",
        "amqp.allow_plaintext_passwords": "true", "amqp.definitions": definitions,
        **{f"tls.{name}": text for name, text in tls.items()},
    }
    with closing(Cluster(folder, 1, settings, first_port=FIRST_PORT)) as node:
        node.start_node(1)
        node.wait_until_ready(1)
        yield
        node.check()
    if "panicked" in node.log():
        raise Failure(f"the node in {folder} has panicked")


@contextmanager
def rabbitmq(server: Path, definitions: Path) -> Iterator[None]:
    folder = definitions.parent
    (folder / "plugins").write_text(PLUGINS)
    # The tests wait only a few seconds for statistics.
    (folder / "rabbitmq.conf").write_text(f"load_definitions = {definitions}\ncollect_statistics_interval = 500\n")
    environment = {
        "PATH": f"{server.parent}:{os.environ['PATH']}", "HOME": folder, "RABBITMQ_NODENAME": "rabbit@localhost",
        "RABBITMQ_CONFIG_FILE": folder / "rabbitmq.conf", "RABBITMQ_ENABLED_PLUGINS_FILE": folder / "plugins",
        "RABBITMQ_MNESIA_BASE": folder / "data", "RABBITMQ_LOG_BASE": folder,
        # Erlang's idle threads would spin on the cores that the tests need.
        "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": "+sbwt none +sbwtdcpu none +sbwtdio none",
    }
    with Programs(folder) as programs:
        programs.start("rabbitmq", [server], environment=environment, forks=True)
        wait_for("RabbitMQ is ready", serves_amqp, START_SECONDS_MAX, watching=programs)
        yield


def serves_amqp() -> bool:
    login = {"Authorization": "Basic " + b64encode(f"{USER}:{USER}".encode()).decode()}
    request = urllib.request.Request(f"http://{MANAGEMENT}/api/health/checks/protocol-listener/amqp", headers=login)
    try:
        with urllib.request.urlopen(request, timeout=START_SECONDS_MAX):
            return True
    except OSError:
        return False
