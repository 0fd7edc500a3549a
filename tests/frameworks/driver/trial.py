"""What one scenario of one framework runs on: a folder, a cluster and client programs, which all end with it."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from tool_runs.program import Failure

from .balancer import Balancer
from .client import Client
from .cluster import FrameworkCluster
from .flow import Flow
from .installation import CLIENTS

# Long enough for a failover on a busy machine, and for the 15 s until the messages of a dead node's consumers return. Shorter than
# a minute: a client must not have to wait until the dead node's exclusive queues are deleted.
DEADLINE_SECONDS = 45
POLL_SECONDS = 0.1
TAIL_LINES, TAIL_COLUMNS = 12, 240


class Trial:
    """Starts the cluster at once, and client programs on request."""

    def __init__(self, binary: Path, folder: Path, first_port: int) -> None:
        self.cluster = FrameworkCluster(binary, folder, first_port)
        self._folder = folder
        self._events = folder / "events"
        self._clients: list[Client] = []
        self._cleanup = contextlib.ExitStack()
        self._cleanup.callback(self.cluster.stop)

    def start(self, name: str, command: Sequence[object], servers: str) -> Client:
        """Starts a client program, which finds the addresses in the variable SERVERS."""
        environment = {"SERVERS": servers, "PYTHONPATH": str(CLIENTS), "PYTHONDONTWRITEBYTECODE": "1"}
        client = Client(name, command, self._folder, environment, self._events)
        self._clients.append(client)
        self._cleanup.callback(client.kill)
        return client

    def start_flow(self, sender: Client, numbers_per_second: int, events: Sequence[str]) -> Flow:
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
        balancer = Balancer(self.cluster.spare_port, self.cluster.amqp_ports())
        self._cleanup.callback(balancer.stop)
        return balancer.server_address[1]

    def wait_for_events(self, when: str, flow: Flow, events: Sequence[str], numbers: Sequence[int]) -> None:
        """Waits until each event was reported for each number."""
        self.wait_until(when, lambda: next(filter(None, (flow.missing(event, numbers) for event in events)), None))

    def wait_until(self, when: str, missing: Callable[[], str | None]) -> None:
        """Waits until `missing` returns None. Fails if a client or the cluster ends."""
        deadline = time.monotonic() + DEADLINE_SECONDS
        while True:
            reason = missing()
            self.cluster.check()
            for client in self._clients:
                client.check()
            if reason is None:
                return
            if time.monotonic() > deadline:
                raise Failure(f"{when}, for {DEADLINE_SECONDS} s: {reason}")
            time.sleep(POLL_SECONDS)

    def log_tails(self) -> str:
        """Returns the last lines of each client's log, without the indented lines of stack traces."""
        tails = ""
        for client in self._clients:
            lines = [line for line in client.log.read_text(errors="replace").splitlines() if line[:1].strip()]
            tails += "".join(f"    {client.name}| {line[:TAIL_COLUMNS]}\n" for line in lines[-TAIL_LINES:])
        return tails

    def stop(self) -> None:
        """Ends everything, in the reverse order of the starts."""
        self._cleanup.close()


# Returns a summary of what happened, or raises `Failure`.
Scenario = Callable[[Trial], str]
