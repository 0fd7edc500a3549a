"""What one scenario of one framework runs on: a cluster, and client programs that end with it."""

import contextlib
from collections import Counter
from collections.abc import Callable, Sequence
from pathlib import Path

from harness import Cluster, Failure, Program, wait_for_none

from .balancer import Balancer
from .flow import Flow
from .installation import CLIENTS

# Long enough for a failover on a busy machine, and for the 15 s until the messages of a dead node's consumers return. Shorter than
# a minute: a client must not have to wait until the dead node's exclusive queues are deleted.
DEADLINE_SECONDS = 45
TCP_ESTABLISHED = "01"


class Trial:
    """Starts client programs for a running cluster, and waits for what they report."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self._events = cluster.folder / "events"
        self._cleanup = contextlib.ExitStack()

    def start(self, name: str, command: Sequence[object], servers: str) -> Program:
        """Starts a client program, which finds the addresses in the variable SERVERS."""
        environment = {"SERVERS": servers, "PYTHONPATH": CLIENTS}
        return self.cluster.clients.start(name, command, environment=environment, output=self._events, forks=True)

    def start_flow(self, sender: Program, numbers_per_second: int, events: Sequence[str]) -> Flow:
        """Returns a running flow, once the events were reported for its first number and then for a second's worth of numbers."""
        flow = Flow(sender, self._events, numbers_per_second)
        self._cleanup.callback(flow.pause)
        flow.send_one()
        self.wait_for_events("at the start", flow, events, [0])
        flow.resume()
        self.wait_for_events("before the fault", flow, events, range(numbers_per_second))
        return flow

    def start_balancer(self) -> int:
        """Starts a load balancer for the AMQP ports, and returns its port."""
        balancer = Balancer(self.cluster.ports["amqp"])
        self._cleanup.callback(balancer.stop)
        return balancer.server_address[1]

    def wait_for_events(self, when: str, flow: Flow, events: Sequence[str], numbers: Sequence[int]) -> None:
        """Waits until each event was reported for each number."""
        self.wait_until(when, lambda: next(filter(None, (flow.missing(event, numbers) for event in events)), None))

    def wait_until(self, when: str, missing: Callable[[], str | None]) -> None:
        """Waits until `missing` returns None. Fails if a client or the cluster ends."""
        wait_for_none(f"nothing is missing {when}", missing, DEADLINE_SECONDS, watching=self.cluster, poll_seconds=0.1)

    def kill_amqp_node(self) -> None:
        """Kills the node with the most AMQP connections. It is not always the first: Spring shuffles its addresses."""
        nodes = {f"0100007F:{port:04X}": node for node, port in enumerate(self.cluster.ports["amqp"], start=1)}
        sockets = [line.split()[1:4] for line in Path("/proc/net/tcp").read_text().splitlines()]
        connections = Counter(nodes[local] for local, _, state in sockets if local in nodes and state == TCP_ESTABLISHED)
        if not connections:
            raise Failure("no node has an AMQP connection")
        self.cluster.kill_node(connections.most_common(1)[0][0])

    def close(self) -> None:
        """Ends the flows and the balancer."""
        self._cleanup.close()


# Returns a summary of what happened, or raises `Failure`.
Scenario = Callable[[Trial], str]
