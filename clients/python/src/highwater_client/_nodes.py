"""Sends a call to one node after another until one answers, and learns the cluster's other nodes."""

import asyncio
import logging
import math
import os
import random
from collections.abc import Iterable
from contextlib import nullcontext, suppress
from time import monotonic
from typing import Any

import grpc
from google.protobuf.descriptor import MethodDescriptor
from google.protobuf.message import Message

from . import v1
from ._connections import Connections
from ._direct import DirectNodes
from ._errors import Closed, HighwaterError, Unavailable, from_status
from ._profile import Profile

logger = logging.getLogger("highwater_client")

# A paused node never answers. An attempt gets this long, and twice as long after each round of timeouts.
ATTEMPT_SECONDS = 5.0
_ATTEMPT_SECONDS_MAX = 60.0
# A large request gets more time: enough for a link of this speed.
_BYTES_PER_SECOND_MIN = 1e6
_PAUSE_SECONDS_MIN, _PAUSE_SECONDS_MAX = 0.02, 0.5
# Longer than an election, which is not worth a warning.
_WARNING_SECONDS = 5.0
_DISCOVERY_SECONDS = 5.0
# A learned address can be unreachable from here, for example behind a proxy.
_PROBE_SECONDS = 2.0
# A smaller request fits into a packet anyway.
_COMPRESSED_BYTES_MIN = 1400
_METHODS: dict[str, MethodDescriptor] = {
    method.input_type.full_name: method for service in v1.DESCRIPTOR.services_by_name.values() for method in service.methods
}


class RefusedAtOnce(Exception):
    """The node has refused or throttled the first attempt at a call, which has therefore had no effect."""


class Nodes:
    # The process of each open client.
    _processes: dict[Nodes, int] = {}

    def __init__(self, profile: Profile, timeout: float, rack: str, compresses: bool) -> None:
        if set(self._processes.copy().values()) - {os.getpid()}:
            # gRPC's threads do not survive a fork, so it would hang or crash.
            raise RuntimeError(
                "the parent process had an open client when it forked: close it before the fork, connect only in the "
                "children, or use multiprocessing's start method 'spawn'"
            )
        self.profile = profile
        self.timeout = timeout
        self._connections = Connections(profile)
        self.rack = rack
        self._compresses = compresses
        self._direct = DirectNodes(self._probe, self._move_to_rack)
        self._learned: list[str] = []
        self._cluster_id = ""
        # Clients with the same list spread over its nodes.
        self._current = random.choice(profile.servers)
        # Whether the current node is known to belong to the cluster. A learned address may have passed to another one.
        self._is_trusted = True
        self._discovery: asyncio.Task[None] | None = None
        self._warned_at = -math.inf

    async def open(self, timeout: float, discovers: bool) -> None:
        self._processes[self] = os.getpid()
        cluster = await self.call(v1.DescribeClusterRequest(), timeout=timeout)
        if discovers:
            self._learn(cluster)
            self._discovery = asyncio.create_task(self._discover())

    async def close(self) -> None:
        if self._discovery:
            self._discovery.cancel()
        self._direct.close()
        await self._connections.close()
        self._processes.pop(self, None)

    async def call(
        self, request: Message, *, timeout: float | None = None, attempt: float = ATTEMPT_SECONDS, tells_refusal: bool = False,
        node_id: int = 0,
    ) -> Any:
        """Repeats the same request until `timeout`, to which the request's own wait is added.

        With `tells_refusal`, raises `RefusedAtOnce` where that applies. The first attempt goes to `node_id`, if that is reachable.
        """
        response = await self.call_for_bytes(request, timeout=timeout, attempt=attempt, tells_refusal=tells_refusal, node_id=node_id)
        return getattr(v1, _method(request, is_stream=False).output_type.name).FromString(response)

    async def call_for_bytes(
        self, request: Message, *, timeout: float | None = None, attempt: float = ATTEMPT_SECONDS, tells_refusal: bool = False,
        fields: Iterable[bytes] = (), node_id: int = 0,
    ) -> bytes:
        """Like `call`. The request has further, encoded `fields`."""
        method, payload = _method(request, is_stream=False), b"".join([request.SerializeToString(), *fields])
        wait_ms = getattr(request, "wait_ms", 0) + getattr(request, "max_wait_ms", 0)
        timeout, extra = self.timeout if timeout is None else timeout, wait_ms / 1000 + len(payload) / _BYTES_PER_SECOND_MIN
        with self._connections.waiting_lane() if wait_ms else nullcontext(0) as lane:
            return await self._repeat(method, payload, lane, timeout, extra, attempt, tells_refusal, node_id)

    def known_address(self, node_id: int) -> str | None:
        """Returns where a call for a node goes, unless the event loop first has to find that out."""
        return self._direct.known_address_of(node_id, self._current if self._is_trusted else None)

    def attempt_blocking(self, request: Message, address: str) -> Any:
        """Makes one attempt without the event loop. Pass its error to `note_failure`."""
        method, payload = _method(request, is_stream=False), request.SerializeToString()
        seconds = min(ATTEMPT_SECONDS, self.timeout / 3) + len(payload) / _BYTES_PER_SECOND_MIN
        try:
            response = self._connections.call_blocking(address, lambda channel: self._start(channel, method, payload, seconds))
        except grpc.RpcError as failure:
            raise from_status(failure) from None
        return getattr(v1, method.output_type.name).FromString(response)

    def note_failure(self, address: str, error: HighwaterError) -> bool:
        """Moves on if the node is at fault, and returns whether it is."""
        if is_at_fault := isinstance(error, Unavailable) and not _is_refusal(error):
            self._move_on(address)
        return is_at_fault

    def try_another(self, reason: str, due_at: float) -> None:
        """Moves on to the next node, although the current one answers."""
        self._move_on(self._current)
        self._report(reason, due_at)

    async def _repeat(
        self, method: MethodDescriptor, payload: bytes, lane: int, timeout: float, extra: float, attempt: float, tells_refusal: bool,
        node_id: int,
    ) -> bytes:
        began = monotonic()
        deadline, attempt, pause, timeouts = began + timeout + extra, min(attempt, timeout / 3), _PAUSE_SECONDS_MIN, 0
        problems: dict[str, HighwaterError] = {}
        if direct := self._direct.address_of(node_id):
            try:
                return await self._attempt(self._channel(direct, lane), method, payload, attempt + extra)
            except HighwaterError as error:
                # A refusal is repeated too, because the address may have passed to another cluster since its probe.
                if self.note_failure(direct, error):
                    problems[direct] = error
        while True:
            address, is_cut_short = self._current, deadline - monotonic() < attempt
            try:
                if not self._is_trusted:
                    await self._verify(address)
                return await self._attempt(self._channel(address, lane), method, payload, min(attempt + extra, deadline - monotonic()))
            except HighwaterError as error:
                if tells_refusal and _is_refusal(error) and not problems:
                    raise RefusedAtOnce from error
                if not isinstance(error, Unavailable):
                    raise
                earlier = problems.pop(address, error)
                # The timeout of a last, short attempt would hide the cause.
                problems[address] = earlier if is_cut_short and error.code == "DEADLINE_EXCEEDED" else error
                timeouts += error.code == "DEADLINE_EXCEEDED"
                self._move_on(address)
                self._report(f"{method.name} at {address} has failed, and is repeated: {error}", began + extra)
            if timeouts >= len(self._addresses()):
                attempt, timeouts = max(attempt, min(2 * attempt, _ATTEMPT_SECONDS_MAX)), 0
            await asyncio.sleep(min(pause * random.uniform(0.5, 1), deadline - monotonic()))
            pause = min(2 * pause, _PAUSE_SECONDS_MAX)
            if monotonic() >= deadline:
                causes = "; ".join(f"{address}: {error}" for address, error in problems.items())
                raise Unavailable(f"{method.name} has not succeeded in {monotonic() - began:.0f} s ({causes})", problems[address].code)

    def stream(self, request_type: type[Message]) -> grpc.aio.StreamStreamCall[Any, Any]:
        method = _method(request_type(), is_stream=True)
        response_type = getattr(v1, method.output_type.name)
        start = self._connections.to(self._current).stream_stream(_path(method), request_type.SerializeToString, response_type.FromString)
        return start(metadata=self.profile.metadata())

    def _channel(self, address: str, lane: int = 0) -> grpc.aio.Channel:
        if self._connections.is_closed:
            raise Closed("the client is closed")
        return self._connections.to(address, lane)

    def _start(self, channel: grpc.Channel | grpc.aio.Channel, method: MethodDescriptor, payload: bytes, seconds: float) -> Any:
        start: Any = channel.unary_unary(_path(method))
        compression = grpc.Compression.Gzip if self._compresses and len(payload) >= _COMPRESSED_BYTES_MIN else None
        return start(payload, timeout=seconds, metadata=self.profile.metadata(), compression=compression)

    async def _attempt(self, channel: grpc.aio.Channel, method: MethodDescriptor, payload: bytes, seconds: float) -> bytes:
        try:
            response: bytes = await self._start(channel, method, payload, seconds)
        except grpc.aio.AioRpcError as failure:
            raise from_status(failure) from None
        except asyncio.CancelledError:
            # Closing a channel cancels its calls, which the caller must not take for its own cancellation.
            if self._connections.is_closed and (task := asyncio.current_task()) and not task.cancelling():
                raise Closed("the client is closed") from None
            raise
        return response

    async def _cluster_id_at(self, channel: grpc.aio.Channel) -> str:
        described = await self._attempt(channel, _method(v1.DescribeClusterRequest(), is_stream=False), b"", _PROBE_SECONDS)
        return v1.DescribeClusterResponse.FromString(described).cluster_id

    async def _probe(self, address: str) -> bool:
        """Its connection ends, because gRPC would go on dialling."""
        async with self._connections.dial(address) as channel:
            try:
                return await self._cluster_id_at(channel) == self._cluster_id
            except HighwaterError:
                return False

    def _move_to_rack(self) -> None:
        if (near := self._direct.in_rack(self.rack)) and self._current not in near:
            self._current, self._is_trusted = random.choice(near), True

    async def _verify(self, address: str) -> None:
        try:
            cluster_id = await self._cluster_id_at(self._channel(address))
        except Closed:
            raise
        except HighwaterError as error:
            raise Unavailable(str(error), error.code) from None
        if cluster_id != self._cluster_id:
            raise Unavailable("this address belongs to another cluster", "UNAVAILABLE")
        self._is_trusted |= address == self._current

    def _addresses(self) -> list[str]:
        return list(dict.fromkeys(self.profile.servers + self._learned))

    def _move_on(self, failed: str) -> None:
        """Concurrent calls that fail at the same node move on only once."""
        self._direct.note_failure(failed)
        if self._current == failed:
            addresses = self._addresses()
            self._current = addresses[(addresses.index(failed) + 1) % len(addresses) if failed in addresses else 0]
            self._is_trusted = self._current in self.profile.servers

    def _report(self, text: str, due_at: float) -> None:
        is_lasting = monotonic() > max(due_at, self._warned_at) + _WARNING_SECONDS
        if is_lasting:
            self._warned_at = monotonic()
        logger.log(logging.WARNING if is_lasting else logging.INFO, "%s", text)

    def _learn(self, cluster: v1.DescribeClusterResponse) -> None:
        external = cluster.external_addresses
        is_outside = any(address in self.profile.servers for address in external.values())
        self._cluster_id = cluster.cluster_id
        self._learned = [external.get(node.address, node.address) if is_outside else node.address for node in cluster.nodes]
        self._direct.learn({node.node_id: (address, node.rack) for node, address in zip(cluster.nodes, self._learned)})
        self._move_to_rack()

    async def _discover(self) -> None:
        while True:
            await asyncio.sleep(_DISCOVERY_SECONDS)
            with suppress(HighwaterError):
                self._learn(await self.call(v1.DescribeClusterRequest(), timeout=_DISCOVERY_SECONDS))


def _is_refusal(error: HighwaterError) -> bool:
    return error.code == "THROTTLED" or not isinstance(error, Unavailable | Closed)


def _method(request: Message, is_stream: bool) -> MethodDescriptor:
    name = request.DESCRIPTOR.full_name
    if name not in _METHODS or _METHODS[name].server_streaming != is_stream:
        raise TypeError(f"{name} is not the request of a {'stream' if is_stream else 'call with one response'}")
    return _METHODS[name]


def _path(method: MethodDescriptor) -> str:
    return f"/{method.containing_service.full_name}/{method.name}"
