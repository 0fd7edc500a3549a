"""The only client that takes messages from one queue. A second one would make the deliveries a race."""

from contextlib import suppress
from typing import Any

from pika.exceptions import ChannelClosedByBroker


class Worker:
    def __init__(self, connection: Any, queue: str) -> None:
        self._connection = connection
        self._queue = queue
        self._channel: Any = None
        # The number of each unacknowledged message, by delivery tag.
        self._held: dict[int, int] = {}
        self._arrivals: list[str] = []

    def get(self) -> bool:
        method, properties, body = self._open().basic_get(self._queue)
        if method:
            self._receive(self._channel, method, properties, body)
        return bool(method)

    def consume(self, prefetch: int) -> None:
        if not self._open().consumer_tags:
            self._channel.basic_qos(prefetch_count=prefetch)
            self._channel.basic_consume(self._queue, self._receive)

    def cancel(self) -> None:
        for tag in self._open().consumer_tags:
            self._channel.basic_cancel(tag)

    def close(self) -> None:
        self._open().close()

    def ack(self, count: int) -> None:
        if tag := self._release(count):
            self._channel.basic_ack(tag, multiple=True)

    def reject(self, count: int, requeue: bool) -> None:
        if tag := self._release(count):
            if count == 1:
                self._channel.basic_reject(tag, requeue)
            else:
                self._channel.basic_nack(tag, multiple=True, requeue=requeue)

    def arrivals(self) -> list[str]:
        """Returns the messages that were delivered since the last call, each with its headers."""
        arrivals, self._arrivals = self._arrivals, []
        return arrivals

    def drain(self) -> list[int]:
        """Acknowledges and returns all held and waiting messages. A missing queue has none."""
        with suppress(ChannelClosedByBroker):
            while self.get():
                pass
        self._open()
        drained = list(self._held.values())
        self.ack(len(drained))
        return drained

    def _open(self) -> Any:
        if not (self._channel and self._channel.is_open):
            self._channel = self._connection.channel()
            self._held.clear()
        return self._channel

    def _receive(self, _channel: Any, method: Any, properties: Any, body: bytes) -> None:
        self._held[method.delivery_tag] = int(body)
        self._arrivals.append(f"{int(body)}{_shown(properties.headers) if properties.headers else ''}")

    def _release(self, count: int) -> int | None:
        """Forgets the oldest deliveries, and returns the last of their tags."""
        self._open()
        tags = sorted(self._held)[:count]
        for tag in tags:
            del self._held[tag]
        return max(tags, default=None)


def _shown(value: object) -> str:
    """Leaves out the times of deaths, and the times to live, which depend on the pace."""
    if isinstance(value, dict):
        fields = (name if name in ("time", "original-expiration") else f"{name}={_shown(value[name])}" for name in sorted(value))
        return f"{{{','.join(fields)}}}"
    return f"[{','.join(map(_shown, value))}]" if isinstance(value, list) else str(value)
