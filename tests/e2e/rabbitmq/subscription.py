"""A consumer that keeps what it receives."""

from collections.abc import Callable, Mapping
from typing import Any

from harness import wait_for


class Subscription:
    """Consumes a queue. It receives messages only while the test waits for one of its connection's subscriptions."""

    def __init__(self, channel: Any, queue: str, arguments: Mapping[str, object] = {}, *, prefetch: int = 100, acks: bool = True) -> None:
        self.channel = channel
        self.bodies: list[bytes] = []
        self.headers: list[Any] = []
        self.is_cancelled = False
        self._acks = acks
        channel.basic_qos(prefetch_count=prefetch)
        channel.add_on_cancel_callback(self._on_cancel)
        self.tag = channel.basic_consume(queue, self._on_message, arguments=dict(arguments))

    @property
    def offsets(self) -> list[int]:
        return [headers["x-stream-offset"] for headers in self.headers]

    def until(self, body: bytes) -> Subscription:
        return self._wait(f"{body[:40]!r} has arrived", lambda: body in self.bodies)

    def until_cancelled(self) -> Subscription:
        return self._wait("the consumer is cancelled", lambda: self.is_cancelled)

    def _wait(self, what: str, condition: Callable[[], bool]) -> Subscription:
        def holds() -> bool:
            self.channel.connection.process_data_events(0.01)
            return condition()

        wait_for(what, holds, poll_seconds=0)
        return self

    def _on_message(self, channel: Any, method: Any, properties: Any, body: bytes) -> None:
        self.bodies.append(body)
        self.headers.append(properties.headers)
        if self._acks:
            channel.basic_ack(method.delivery_tag)

    def _on_cancel(self, frame: Any) -> None:
        self.is_cancelled |= frame.method.consumer_tag == self.tag
