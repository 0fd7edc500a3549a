"""Forwards a port of the host to a container, as Docker's proxy does: the container sees the gateway as the client."""

import socket
from contextlib import suppress
from threading import Thread

Address = tuple[str, int]


class PublishedPort:
    def __init__(self, listen: Address, gateway: str, target: Address) -> None:
        self._listener = socket.create_server(listen)
        self._gateway = gateway
        self._target = target
        self.port: int = self._listener.getsockname()[1]
        Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        # Only a shutdown wakes the thread that waits in `accept`.
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def _accept(self) -> None:
        with suppress(OSError):
            while True:
                Thread(target=self._forward, args=[self._listener.accept()[0]], daemon=True).start()

    def _forward(self, client: socket.socket) -> None:
        with suppress(OSError), client, socket.create_connection(self._target, source_address=(self._gateway, 0)) as server:
            answers = Thread(target=copy, args=[server, client], daemon=True)
            answers.start()
            copy(client, server)
            answers.join()


def copy(source: socket.socket, sink: socket.socket) -> None:
    with suppress(OSError):
        while data := source.recv(1 << 16):
            sink.sendall(data)
    with suppress(OSError):
        sink.shutdown(socket.SHUT_WR)
