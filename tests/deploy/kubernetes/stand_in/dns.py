"""Plays the cluster's name server, whose cache makes new names and new addresses late, and ExternalDNS."""

import socket
import struct
import time

from runner.checks import in_background
from stand_in import network
from stand_in.services import Services

TYPE_A = 1
NO_SUCH_NAME = 3


class NameServer:
    def __init__(self, services: Services) -> None:
        # How long an answer is kept, also one that a name does not exist. CoreDNS usually has 30.
        self.cache_seconds = 3.0
        self._services = services
        self._cache: dict[str, tuple[float, list[str]]] = {}
        self._socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self._socket.bind((network.NAME_SERVER, 53))
        in_background(self._serve)

    def has_cached_as_missing(self, name: str) -> bool:
        return name in self._cache and not self._cache[name][1]

    def _serve(self) -> None:
        while True:
            query, client = self._socket.recvfrom(1500)
            labels, end = [], 12
            while length := query[end]:
                labels.append(query[end + 1 : end + 1 + length].decode().lower())
                end += 1 + length
            addresses = self._resolve(".".join(labels), is_outside=client[0] == network.OUTSIDE)
            answers = addresses if struct.unpack_from("!H", query, end + 1)[0] == TYPE_A else []
            header = struct.pack("!HHHHH", 0x8580 | (0 if addresses else NO_SUCH_NAME), 1, len(answers), 0, 0)
            records = [
                struct.pack("!HHHIH", 0xC00C, TYPE_A, 1, 0, 4) + socket.inet_aton(address) for address in answers
            ]
            self._socket.sendto(query[:2] + header + query[12 : end + 5] + b"".join(records), client)

    def _resolve(self, name: str, is_outside: bool) -> list[str]:
        if is_outside or not name.endswith(".svc.cluster.local"):
            return self._services.public_names().get(name, [])
        if name not in self._cache or self._cache[name][0] < time.monotonic():
            addresses = self._services.names().get(name.removesuffix(".svc.cluster.local"), [])
            self._cache[name] = (time.monotonic() + self.cache_seconds, addresses)
        return self._cache[name][1]
