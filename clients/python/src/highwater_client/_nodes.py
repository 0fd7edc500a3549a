"""Sends a call to one node after another until one answers, and learns the cluster's other nodes."""

import asyncio
import logging
import math
import os
import random
from contextlib import suppress
from time import monotonic
from typing import Any
from weakref import WeakSet

import grpc
from google.protobuf.descriptor import MethodDescriptor
from google.protobuf.message import Message

from . import v1
from ._errors import Closed, HighwaterError, Unavailable, from_status
from ._profile import Profile

logger = logging.getLogger("highwater_client")

# The node's own limit, so that no record is too large to be read.
MESSAGE_BYTES_MAX = 64 << 20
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
_OPTIONS = [
    ("grpc.max_receive_message_length", MESSAGE_BYTES_MAX),
    # By default, a channel may wait two minutes before it connects again.
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 1000),
    ("grpc.dns_min_time_between_resolutions_ms", 1000),
    # Ends the connection to a machine that has vanished.
    ("grpc.keepalive_time_ms", 20_000),
    ("grpc.http2.max_pings_without_data", 0),
    # By default, all channels of a process to one node share a connection, and so its limit on calls.
    ("grpc.use_local_subchannel_pool", 1),
]
_METHODS: dict[str, MethodDescriptor] = {
    method.input_type.full_name: method for service in v1.DESCRIPTOR.services_by_name.values() for method in service.methods
}


class Connections:
    """One connection to each node. It carries 256 calls at a time."""

    def __init__(self, profile: Profile) -> None:
        self._credentials = profile.credentials
        self._channels: dict[str, grpc.aio.Channel] = {}

    def to(self, address: str) -> grpc.aio.Channel:
        if address not in self._channels:
            self._channels[address] = (
                grpc.aio.secure_channel(address, self._credentials, _OPTIONS)
                if self._credentials
                else grpc.aio.insecure_channel(address, _OPTIONS)
            )
        return self._channels[address]

    async def close(self) -> None:
        while self._channels:
            await self._channels.popitem()[1].close()


class Nodes:
    # The process of each open client.
    _processes: dict[Nodes, int] = {}

    def __init__(self, profile: Profile, timeout: float) -> None:
        if set(self._processes.copy().values()) - {os.getpid()}:
            # gRPC's threads do not survive a fork, so it would hang or crash.
            raise RuntimeError(
                "the parent process had an open client when it forked: close it before the fork, connect only in the "
                "children, or use multiprocessing's start method 'spawn'"
            )
        self.profile = profile
        self.timeout = timeout
        self._connections = Connections(profile)
        self._other_connections: WeakSet[Connections] = WeakSet()
        self._learned: list[str] = []
        self._cluster_id = ""
        self._current = profile.servers[0]
        # Whether the current node is known to belong to the cluster. A learned address may have passed to another one.
        self._is_trusted = True
        self._discovery: asyncio.Task[None] | None = None
        self._warned_at = -math.inf
        self._is_closed = False

    async def open(self, timeout: float, discovers: bool) -> None:
        self._processes[self] = os.getpid()
        cluster = await self.call(v1.DescribeClusterRequest(), timeout=timeout)
        if discovers:
            self._learn(cluster)
            self._discovery = asyncio.create_task(self._discover())

    async def close(self) -> None:
        self._is_closed = True
        if self._discovery:
            self._discovery.cancel()
        for connections in [self._connections, *self._other_connections]:
            await connections.close()
        self._processes.pop(self, None)

    def other_connections(self) -> Connections:
        """Returns connections for waiting calls. They are closed with the client at the latest."""
        self._other_connections.add(connections := Connections(self.profile))
        return connections

    async def call(
        self, request: Message, *, timeout: float | None = None, attempt: float = ATTEMPT_SECONDS, over: Connections | None = None
    ) -> Any:
        """Repeats the same request until `timeout`, to which the request's own wait is added."""
        method, payload = _method(request, is_stream=False), request.SerializeToString()
        timeout = self.timeout if timeout is None else timeout
        wait_ms = getattr(request, "wait_ms", 0) + getattr(request, "max_wait_ms", 0)
        began, extra = monotonic(), wait_ms / 1000 + len(payload) / _BYTES_PER_SECOND_MIN
        deadline, attempt, pause, timeouts = began + timeout + extra, min(attempt, timeout / 3), _PAUSE_SECONDS_MIN, 0
        problems: dict[str, Unavailable] = {}
        while True:
            address, is_cut_short = self._current, deadline - monotonic() < attempt
            try:
                if not self._is_trusted:
                    await self._verify(address)
                return await self._attempt(address, method, payload, min(attempt + extra, deadline - monotonic()), over)
            except Unavailable as error:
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

    async def _attempt(self, address: str, method: MethodDescriptor, payload: bytes, seconds: float, over: Connections | None) -> Any:
        if self._is_closed:
            raise Closed("the client is closed")
        start: Any = (over or self._connections).to(address).unary_unary(_path(method))
        try:
            response = await start(payload, timeout=seconds, metadata=self.profile.metadata())
        except grpc.aio.AioRpcError as failure:
            raise from_status(failure) from None
        except asyncio.CancelledError:
            # Closing a channel cancels its calls, which the caller must not take for its own cancellation.
            if self._is_closed and (task := asyncio.current_task()) and not task.cancelling():
                raise Closed("the client is closed") from None
            raise
        return getattr(v1, method.output_type.name).FromString(response)

    async def _verify(self, address: str) -> None:
        try:
            cluster = await self._attempt(address, _method(v1.DescribeClusterRequest(), False), b"", _PROBE_SECONDS, None)
        except Closed:
            raise
        except HighwaterError as error:
            raise Unavailable(str(error), error.code) from None
        if cluster.cluster_id != self._cluster_id:
            raise Unavailable("this address belongs to another cluster", "UNAVAILABLE")
        self._is_trusted |= address == self._current

    def _addresses(self) -> list[str]:
        return list(dict.fromkeys(self.profile.servers + self._learned))

    def _move_on(self, failed: str) -> None:
        """Concurrent calls that fail at the same node move on only once."""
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

    async def _discover(self) -> None:
        while True:
            await asyncio.sleep(_DISCOVERY_SECONDS)
            with suppress(HighwaterError):
                self._learn(await self.call(v1.DescribeClusterRequest(), timeout=_DISCOVERY_SECONDS))


def _method(request: Message, is_stream: bool) -> MethodDescriptor:
    name = request.DESCRIPTOR.full_name
    if name not in _METHODS or _METHODS[name].server_streaming != is_stream:
        raise TypeError(f"{name} is not the request of a {'stream' if is_stream else 'call with one response'}")
    return _METHODS[name]


def _path(method: MethodDescriptor) -> str:
    return f"/{method.containing_service.full_name}/{method.name}"
