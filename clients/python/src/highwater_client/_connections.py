"""The gRPC connections to the nodes. Calls that wait have connections of their own, so that they never hold up the others."""

from collections.abc import Iterator
from contextlib import contextmanager

import grpc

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
        # By lane, from lane 1 on.
        self._waiting_calls: list[int] = []

    def to(self, address: str, lane: int = 0) -> grpc.aio.Channel:
        if (lane, address) not in self._channels:
            self._channels[lane, address] = self.dial(address)
        return self._channels[lane, address]

    def dial(self, address: str) -> grpc.aio.Channel:
        if self._credentials:
            return grpc.aio.secure_channel(address, self._credentials, _OPTIONS)
        return grpc.aio.insecure_channel(address, _OPTIONS)

    def blocking_to(self, address: str) -> grpc.Channel:
        """For one thread at a time, which need not be that of the event loop."""
        if not (channel := self._blocking.get(address)):
            secure = self._credentials
            channel = grpc.secure_channel(address, secure, _OPTIONS) if secure else grpc.insecure_channel(address, _OPTIONS)
            self._blocking[address] = channel
        return channel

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
        while self._blocking:
            self._blocking.popitem()[1].close()
        while self._channels:
            await self._channels.popitem()[1].close()
