"""Highwater nodes with the settings that a suite needs. The ports are fixed, because each suite has a network of its own."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from harness import Cluster, Settings

BOOTSTRAP = "localhost:9092"
# The default of the command line, which some suites call from their own scripts.
FIRST_PORT = 7400


@dataclass(frozen=True)
class Nodes:
    """A node for each Kafka port."""

    settings: Settings
    kafka_ports: Sequence[int] = (9092,)
    node_settings: Callable[[int], Settings] = lambda _: {}

    def cluster(self, folder: Path) -> Cluster:
        cluster = Cluster(folder, len(self.kafka_ports), first_port=FIRST_PORT)
        for node, port in enumerate(self.kafka_ports, start=1):
            cluster.settings[node] |= {
                "listen.kafka": f"127.0.0.1:{port}",
                "advertise.kafka": f"localhost:{port}",
                "listen.amqp": None,
                "topic.auto_create": "true",  # Kafka's default
                **self.settings,
                **self.node_settings(node),
            }
        return cluster


def create_user(cluster: Cluster, name: str, password: str) -> None:
    """Creates a user who can log in with PLAIN and SCRAM."""
    file = cluster.folder / f"password-{name}"
    file.write_text(password)
    cluster.run("user create", name, "--password-file", file)
