"""The nodes for group_consumer.py. Any of them serves a session, so a load balancer's address works as well as a list."""

import os
from collections.abc import Iterator

import grpc
from highwater.v1.group_service_pb2 import GroupSessionRequest, GroupSessionResponse
from highwater.v1.group_service_pb2_grpc import GroupServiceStub

# What can be over a moment later: an election, a node that starts, a full disk, a call that took too long.
PASSING = {
    grpc.StatusCode.UNAVAILABLE,
    grpc.StatusCode.DEADLINE_EXCEEDED,
    grpc.StatusCode.RESOURCE_EXHAUSTED,
}
DEFAULT_SERVERS = os.environ.get("HIGHWATER_SERVER", "127.0.0.1:7400")
MESSAGE_BYTES_MAX = 64 << 20
OPTIONS = [
    # By default, a channel may wait two minutes before it connects again.
    ("grpc.max_reconnect_backoff_ms", 1000),
    ("grpc.max_receive_message_length", MESSAGE_BYTES_MAX),
    # A paused node keeps its connections, and a session has no deadline. Only an unanswered ping reveals it.
    ("grpc.keepalive_time_ms", 5000),
    ("grpc.keepalive_timeout_ms", 5000),
    ("grpc.http2.ping_timeout_ms", 5000),
    # By default, a quiet stream gets only two pings.
    ("grpc.http2.max_pings_without_data", 0),
]


class Cluster:
    """Nodes by their addresses, as in "127.0.0.1:7400,127.0.0.1:7410"."""

    def __init__(self, servers: str) -> None:
        self._nodes = [GroupServiceStub(grpc.insecure_channel(server, OPTIONS)) for server in servers.split(",")]

    def group_session(self, requests: Iterator[GroupSessionRequest]) -> Iterator[GroupSessionResponse]:
        """Opens a session of a consumer group at one node. It lasts as long as the node answers."""
        responses: Iterator[GroupSessionResponse] = self._nodes[0].GroupSession(requests)
        return responses

    def next_server(self) -> None:
        """Goes on with another node."""
        self._nodes.append(self._nodes.pop(0))
