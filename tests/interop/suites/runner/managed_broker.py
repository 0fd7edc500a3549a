"""A broker on RabbitMQ's ports, with logins and the management API: Highwater, or RabbitMQ itself for comparison."""

import json
import os
import tomllib
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

from harness import BINARY, Cluster, Failure, install
from harness.rabbitmq import RabbitMq

from .nodes import FIRST_PORT

AMQP_PORT, MANAGEMENT_PORT = 5672, 15672
AMQP, MANAGEMENT = f"127.0.0.1:{AMQP_PORT}", f"127.0.0.1:{MANAGEMENT_PORT}"
USER = "guest"
# A variable, because the process in the suite's namespaces must know it too.
USES_RABBITMQ = os.environ.get("BROKER") == "rabbitmq"
PLUGINS = ["rabbitmq_shovel_management", "rabbitmq_federation_management"]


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
        with rabbitmq(definitions) if USES_RABBITMQ else highwater(definitions):
            yield


@contextmanager
def highwater(definitions: Path) -> Iterator[None]:
    folder = definitions.parent
    # Only a node with certificates checks logins.
    install([BINARY, "cluster", "prepare", f"127.0.0.1:{FIRST_PORT}"], folder)
    tls = tomllib.loads(next(folder.glob("*/node-*.toml")).read_text())["tls"]
    settings = {
        "listen.amqp": AMQP, "listen.management": MANAGEMENT, "http.api": "true",
        "amqp.allow_plaintext_passwords": "true", "definitions.file": definitions,
        **{f"tls.{name}": text for name, text in tls.items()},
    }
    with closing(Cluster(folder, 1, settings, first_port=FIRST_PORT)) as node:
        node.start_node(1)
        node.wait_until_ready(1)
        yield
        node.check()
    if "panicked" in node.log():
        raise Failure(f"the node in {folder} has panicked")


def rabbitmq(definitions: Path) -> RabbitMq:
    # The tests wait only a few seconds for statistics.
    settings = {"load_definitions": definitions, "collect_statistics_interval": 500}
    return RabbitMq(definitions.parent, [AMQP_PORT, MANAGEMENT_PORT], PLUGINS, settings)
