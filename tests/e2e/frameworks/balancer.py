"""A TCP load balancer for aio-pika, which accepts only one address."""

import contextlib
import select
import socket
import socketserver
import threading
from collections.abc import Sequence
from typing import Any

READ_BYTES_MAX = 65_536


class Balancer(socketserver.ThreadingTCPServer):
    """Forwards each connection to the first port that accepts it. If one side closes, the balancer closes the other."""

    daemon_threads = True

    def __init__(self, node_ports: Sequence[int]) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self._node_ports = node_ports
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def finish_request(self, request: Any, client_address: Any) -> None:
        for port in self._node_ports:
            with contextlib.suppress(ConnectionRefusedError), socket.create_connection(("127.0.0.1", port)) as node:
                forward(request, node)
                return

    def stop(self) -> None:
        """Stops accepting connections, and frees the port."""
        self.shutdown()
        self.server_close()


def forward(client: socket.socket, node: socket.socket) -> None:
    """Copies bytes in both directions until one side closes."""
    other = {client: node, node: client}
    with contextlib.suppress(ConnectionError):
        for side in other:
            side.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while True:
            for side in select.select(list(other), [], [])[0]:
                data = side.recv(READ_BYTES_MAX)
                if not data:
                    return
                other[side].sendall(data)
