"""A relay in front of a node's port, which counts the bytes that pass."""

import socket
import threading
from contextlib import suppress
from typing import Self


class Relay:
    def __init__(self, port: int) -> None:
        self._port = port
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self._listener.getsockname()[1]}"
        # The sizes of the chunks. Several threads can append to a list.
        self.to_node: list[int] = []
        self.from_node: list[int] = []
        threading.Thread(target=self._accept, daemon=True).start()

    def bytes(self) -> int:
        return sum(self.to_node) + sum(self.from_node)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._listener.close()

    def _accept(self) -> None:
        with suppress(OSError):
            while caller := self._listener.accept()[0]:
                try:
                    node = socket.create_connection(("127.0.0.1", self._port))
                except ConnectionRefusedError:
                    caller.close()
                    continue
                for direction in (caller, node, self.to_node), (node, caller, self.from_node):
                    threading.Thread(target=_copy, args=direction, daemon=True).start()


def _copy(source: socket.socket, target: socket.socket, sizes: list[int]) -> None:
    with suppress(OSError):
        target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while chunk := source.recv(1 << 16):
            sizes.append(len(chunk))
            target.sendall(chunk)
        target.shutdown(socket.SHUT_WR)
