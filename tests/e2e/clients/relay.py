"""A relay in front of a node's port, which counts the bytes that pass, and can lose a response."""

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
        # While this is set, the node's next bytes end their connection instead of passing, and clear it.
        self.loses_next = threading.Event()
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
                for direction in (caller, node, self.to_node, threading.Event()), (node, caller, self.from_node, self.loses_next):
                    threading.Thread(target=_copy, args=direction, daemon=True).start()


def _copy(source: socket.socket, target: socket.socket, sizes: list[int], loses_next: threading.Event) -> None:
    with suppress(OSError):
        target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while chunk := source.recv(1 << 16):
            if loses_next.is_set():
                loses_next.clear()
                break
            sizes.append(len(chunk))
            target.sendall(chunk)
        target.shutdown(socket.SHUT_WR)
