"""Ports on 127.0.0.1 that no other user of this harness takes, even while their program is down.

Ports are reserved in blocks of ten. Whoever has bound the last port of a block owns the other nine. The kernel thus decides
between concurrent processes, and frees the blocks of a process that dies.
"""

import itertools
import random
import socket
from collections.abc import Iterator
from contextlib import ExitStack, suppress

from .outcome import Failure

# Also the distance between the nodes of `highwater dev`.
BLOCK_PORTS = 10
# Above the ports that `highwater dev --port 0` chooses, and below those that Linux gives to outgoing connections.
PORTS = range(30_000, 32_760)


def reserve(blocks: int, owner: ExitStack) -> int:
    """Reserves adjacent blocks until `owner` is closed. Returns their first port."""
    size = blocks * BLOCK_PORTS
    firsts = range(PORTS.start, PORTS.stop - size + 1, BLOCK_PORTS)
    # In a fixed order, a cluster would get the ports of the one before it, whose clients may still try to reconnect.
    for first in random.SystemRandom().sample(firsts, len(firsts)):
        ports = range(first, first + size)
        guards = ports[BLOCK_PORTS - 1 :: BLOCK_PORTS]
        with suppress(OSError), ExitStack() as held:
            for port in guards:
                held.enter_context(socket.socket()).bind(("127.0.0.1", port))
            # A program outside the harness may use one of them.
            for port in set(ports).difference(guards):
                with socket.socket() as probe:
                    probe.bind(("127.0.0.1", port))
            owner.enter_context(held.pop_all())
            return first
    raise Failure(f"no {size} adjacent ports are free between {PORTS.start} and {PORTS.stop}")


def free_ports(count: int) -> list[int]:
    """Returns ports that stay reserved until this process ends."""
    return list(itertools.islice(_lasting_ports, count))


def _reserve_for_ever() -> Iterator[int]:
    with ExitStack() as owner:
        while True:
            first = reserve(1, owner)
            yield from range(first, first + BLOCK_PORTS - 1)


_lasting_ports = _reserve_for_ever()
