"""A proxy in front of one node's Kafka port that delays each Produce request."""

import socket
import struct
import threading
import time
from contextlib import suppress
from typing import Any

from .balancer import READ_BYTES_MAX, Balancer

# Spreads out a producer's requests in flight, so that an outage often ends after the node has refused only some of them.
DELAY_SECONDS = 0.03
# A request starts with its size and its API key. The size includes the key.
REQUEST_START, API_KEY_BYTES = struct.Struct(">IH"), 2
PRODUCE = 0


class SlowLink(Balancer):
    """Keeps the order of the requests, and never delays a response."""

    def __init__(self, node_port: int) -> None:
        super().__init__([node_port])
        self.address = f"127.0.0.1:{self.server_address[1]}"

    def finish_request(self, request: Any, client_address: Any) -> None:
        with suppress(OSError), socket.create_connection(("127.0.0.1", self._node_ports[0])) as node:
            for side in [request, node]:
                side.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            threading.Thread(target=pass_requests, args=[request, node], daemon=True).start()
            while responses := node.recv(READ_BYTES_MAX):
                request.sendall(responses)


def pass_requests(client: socket.socket, node: socket.socket) -> None:
    with suppress(OSError), client.makefile("rb") as requests:
        while len(start := requests.read(REQUEST_START.size)) == REQUEST_START.size:
            size_bytes, api_key = REQUEST_START.unpack(start)
            if api_key == PRODUCE:
                time.sleep(DELAY_SECONDS)
            node.sendall(start + requests.read(size_bytes - API_KEY_BYTES))
    with suppress(OSError):
        node.shutdown(socket.SHUT_RDWR)
