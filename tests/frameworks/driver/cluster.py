"""The cluster of tests/kafka/tools, with what frameworks need in addition: fixed ports, AMQP addresses, and a killed AMQP node."""

from __future__ import annotations

import json
from collections import Counter
from pathlib import Path

from tool_runs.cluster import NODES, Cluster
from tool_runs.program import Failure

PORTS_PER_NODE = 10
AMQP_PORT_OFFSET = 4
TCP_ESTABLISHED = "01"


class FrameworkCluster(Cluster):
    """Three nodes, on the ports from `first_port`, or on free ports if it is 0."""

    def __init__(self, binary: Path, folder: Path, first_port: int) -> None:
        if first_port:
            # `dev --port 0` keeps the ports of a cluster that exists.
            (folder / "cluster").mkdir()
            (folder / "cluster/cluster.json").write_text(json.dumps({"nodes": NODES, "port": first_port}))
        super().__init__(binary, folder)
        self.spare_port = first_port + NODES * PORTS_PER_NODE if first_port else 0

    def amqp_ports(self) -> list[int]:
        """Returns the AMQP ports, in the order of the nodes."""
        first_port = json.loads((self._data / "cluster.json").read_text())["port"]
        return [first_port + PORTS_PER_NODE * node + AMQP_PORT_OFFSET for node in range(NODES)]

    def kill_amqp_node(self) -> None:
        """Kills the node with the most AMQP connections. It is not always the first: Spring shuffles its addresses."""
        nodes = {f"0100007F:{port:04X}": node for node, port in enumerate(self.amqp_ports(), start=1)}
        sockets = [line.split()[1:4] for line in Path("/proc/net/tcp").read_text().splitlines()]
        connections = Counter(nodes[local] for local, _, state in sockets if local in nodes and state == TCP_ESTABLISHED)
        if not connections:
            raise Failure("no node has an AMQP connection")
        self.run("dev", "kill", connections.most_common(1)[0][0], "--data", self._data)

    def numbers(self, topic: str) -> list[int]:
        """Returns the values of a topic with one partition, in their order."""
        records = self.run("consume", topic, "--from", "earliest", "--until-end", "--format", "json").splitlines()
        return [int(json.loads(record)["value"]) for record in records]
