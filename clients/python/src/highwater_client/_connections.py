"""The gRPC connections to the nodes. Calls that wait have connections of their own, so that they never hold up the others."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import ModuleType
from typing import Any

import grpc

from ._errors import Closed
from ._profile import Profile

# The node's own limit, so that no record is too large to be read.
MESSAGE_BYTES_MAX = 64 << 20
# Well below the 256 calls that a connection carries, and nginx's 128.
_WAITING_CALLS_PER_LANE = 100
_OPTIONS = [
    ("grpc.max_receive_message_length", MESSAGE_BYTES_MAX),
    # To size the windows itself, gRPC would follow responses with pings. With these sizes, a page needs one round trip.
    ("grpc.http2.bdp_probe", 0),
    ("grpc.http2.lookahead_bytes", 8 << 20),
    ("grpc.http2.max_frame_size", 256 << 10),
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


class Connections:
    """A lane has one connection to each node. Lane 0 is for the calls that do not wait."""

    def __init__(self, profile: Profile) -> None:
        self._credentials = profile.credentials
        self._channels: dict[tuple[int, str], grpc.aio.Channel] = {}
        self._blocking: dict[str, grpc.Channel] = {}
        self._is_blocking = False
        self.is_closed = False
        # By lane, from lane 1 on.
        self._waiting_calls: list[int] = []

    def to(self, address: str, lane: int = 0) -> grpc.aio.Channel:
        if (lane, address) not in self._channels:
            self._channels[lane, address] = self.dial(address)
        return self._channels[lane, address]

    def dial(self, address: str) -> grpc.aio.Channel:
        channel: grpc.aio.Channel = self._dial(grpc.aio, address)
        return channel

    def call_blocking(self, address: str, call: Callable[[grpc.Channel], bytes]) -> bytes:
        """For one thread at a time, which need not be that of the event loop.

        A signal can arrive while this thread has gRPC's lock for the channel. Its handler may wait for `close`, and after
        KeyboardInterrupt, the thread keeps that lock. So only this thread closes a channel that it is using.
        """
        self._is_blocking = True
        try:
            if self.is_closed:
                raise Closed("the client is closed")
            if address not in self._blocking:
                self._blocking[address] = self._dial(grpc, address)
            return call(self._blocking[address])
        except grpc.RpcError:
            raise
        except BaseException:
            self._close_blocking()
            raise
        finally:
            self._is_blocking = False
            if self.is_closed:
                self._close_blocking()

    @contextmanager
    def waiting_lane(self) -> Iterator[int]:
        calls = self._waiting_calls
        place = next((place for place, count in enumerate(calls) if count < _WAITING_CALLS_PER_LANE), len(calls))
        if place == len(calls):
            calls.append(0)
        calls[place] += 1
        try:
            yield place + 1
        finally:
            calls[place] -= 1

    async def close(self) -> None:
        self.is_closed = True
        if not self._is_blocking:
            self._close_blocking()
        while self._channels:
            await self._channels.popitem()[1].close()

    def _close_blocking(self) -> None:
        channels, self._blocking = self._blocking, {}
        for channel in channels.values():
            channel.close()

    def _dial(self, api: ModuleType, address: str) -> Any:
        if self._credentials:
            return api.secure_channel(address, self._credentials, _OPTIONS)
        return api.insecure_channel(address, _OPTIONS)
