"""Finds out which nodes the client can call directly: those with a member's records, and those in its rack.

A learned address can be unreachable from here, or belong to another cluster. No call waits to find that out: it goes to the
current node, which forwards it, until a probe in the background has succeeded.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from time import monotonic

_PROBE_INTERVAL_SECONDS = 5.0


@dataclass
class _Node:
    address: str
    rack: str
    # Whether it has answered a probe, and no call has failed there since.
    is_reachable: bool = False
    probed_at: float = -math.inf


class DirectNodes:
    def __init__(self, probe: Callable[[str], Awaitable[bool]], on_reached: Callable[[], None]) -> None:
        self._probe = probe
        self._on_reached = on_reached
        self._nodes: dict[int, _Node] = {}
        self._probes: set[asyncio.Task[None]] = set()

    def learn(self, nodes: dict[int, tuple[str, str]]) -> None:
        """Takes the address and the rack of each node. A single node needs no second way to it."""
        known, self._nodes = self._nodes, {}
        for node_id, (address, rack) in nodes.items() if len(nodes) > 1 else ():
            node = known.get(node_id)
            self._nodes[node_id] = node if node and (node.address, node.rack) == (address, rack) else _Node(address, rack)

    def address_of(self, node_id: int) -> str | None:
        node = self._nodes.get(node_id)
        return node.address if node and self._reaches(node) else None

    def known_address_of(self, node_id: int, otherwise: str | None) -> str | None:
        """Can be called from any thread, and so starts no probe. Returns `otherwise` for a node that is not listed."""
        if not (node := self._nodes.get(node_id)):
            return otherwise
        return node.address if node.is_reachable else None

    def in_rack(self, rack: str) -> list[str]:
        return [node.address for node in self._nodes.values() if rack and node.rack == rack and self._reaches(node)]

    def note_failure(self, address: str) -> None:
        for node in self._nodes.values():
            if node.address == address:
                node.is_reachable, node.probed_at = False, monotonic()

    def close(self) -> None:
        self._nodes = {}
        for probe in self._probes:
            probe.cancel()

    def _reaches(self, node: _Node) -> bool:
        """Starts a probe if one is due."""
        if not node.is_reachable and monotonic() >= node.probed_at + _PROBE_INTERVAL_SECONDS:
            node.probed_at = monotonic()
            self._probes.add(probe := asyncio.create_task(self._check(node)))
            probe.add_done_callback(self._probes.discard)
        return node.is_reachable

    async def _check(self, node: _Node) -> None:
        node.is_reachable = await self._probe(node.address)
        self._on_reached()
