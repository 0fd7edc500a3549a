"""A running broker of either kind, which gives each play a virtual host of its own."""

import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from rabbitmq.brokers import Management, connection_to, path

GUEST = ("guest", "guest")


@dataclass(frozen=True)
class Broker:
    amqp_port: int
    http_port: int

    @property
    def api(self) -> Management:
        return Management(f"http://127.0.0.1:{self.http_port}/api", auth=GUEST)

    @contextmanager
    def new_host(self) -> Iterator[tuple[str, Any]]:
        """Yields the name of the host, and a connection to it."""
        host = uuid.uuid4().hex[:12]
        self.api.put(path("vhosts", host))
        try:
            with connection_to(self.amqp_port, host, *GUEST) as connection:
                yield host, connection
        finally:
            self.api.send("DELETE", path("vhosts", host))
