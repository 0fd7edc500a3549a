"""The functional tests of Sarama. They reach five nodes through Toxiproxy, with which they delay and cut connections."""

import json
from functools import partial
from pathlib import Path

from harness import Cluster, Settings, installed, page, wait_for

from ecosystems import go
from runner.nodes import Nodes
from runner.suite import KAFKA_VERSION, Commands, Stage, Suite

VERSION = "1.62.0"
FAILURES = {
    r"^TestFuncAdminQuotas$": "sets a quota for a user with a client id",
    r"^TestFuncAdminUpdateFeatures": "changes Kafka's feature levels",
}
LEFT_OUT = {
    r"(AdminListConsumerGroupOffsets|FetchFollowerFailover|TxnProduceWithBrokerFailure|IdempotentBufferedSequence)$":
        "controls Kafka's containers with Docker",
}
TOXIPROXY = "github.com/Shopify/toxiproxy/v2/cmd/server@v2.11.0"
TOXIPROXY_PORT = 8474
KAFKA_PORTS = {node: 9090 + node for node in range(1, 6)}
PROXY_PORTS = {node: 29090 + node for node in KAFKA_PORTS}
SETTINGS = {"topic.auto_create": "false", "topic.replication_factor": 2, "groups.initial_rebalance_delay": "0s"}


def install() -> Path:
    return installed(f"suites/sarama-{VERSION}", [], build)


def build(folder: Path) -> Commands:
    yield from go.build(folder, "github.com/IBM/sarama", VERSION, tags="functional")
    yield ["env", f"GOBIN={folder}/toxiproxy", "go", "install", TOXIPROXY]
    proxies = [
        {"name": f"kafka{node}", "listen": f"127.0.0.1:{PROXY_PORTS[node]}", "upstream": f"127.0.0.1:{port}", "enabled": True}
        for node, port in KAFKA_PORTS.items()
    ]
    (folder / "toxiproxy/proxies.json").write_text(json.dumps(proxies))


def stages(folder: Path) -> list[Stage]:
    """Runs one test at a time, because each process deletes and creates the same topics."""
    environment = {"KAFKA_VERSION": KAFKA_VERSION, "TOXIPROXY_ADDR": f"http://localhost:{TOXIPROXY_PORT}"}
    jobs = go.jobs(folder, folder.glob("source/functional_*_test.go"), environment)
    return [Stage(Nodes(SETTINGS, list(KAFKA_PORTS.values()), node_settings), jobs, prepare=partial(start_proxies, folder))]


def node_settings(node: int) -> Settings:
    return {"node.rack": node, "advertise.kafka": f"localhost:{PROXY_PORTS[node]}"}


def start_proxies(folder: Path, cluster: Cluster) -> None:
    cluster.clients.start("toxiproxy", [folder / "toxiproxy/server", "-config", folder / "toxiproxy/proxies.json"])
    wait_for("Toxiproxy answers", lambda: page(TOXIPROXY_PORT, "version"), watching=cluster)


SUITE = Suite("sarama", VERSION, install, stages, FAILURES, LEFT_OUT)
