"""The loop of a queue's worker: takes messages, keeps their leases, and reports their outcomes."""

import asyncio
import math
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass

from . import v1
from ._errors import HighwaterError, Reject
from ._nodes import MESSAGE_BYTES_MAX, Nodes, logger
from ._records import Message, headers_of
from ._stop import Stop

# A message whose Take was given up would wait for its lease. So a Take is short enough that a stop can wait for it.
_TAKE_WAIT_MS = 500
_STOP_GRACE_SECONDS = 0.9
_TAKE_MESSAGES_MAX = 1000
_DELAY_MS_MIN, _DELAY_MS_MAX = 1000, 300_000
_ERROR_BYTES_MAX = 1000
_SETTLE_SECONDS_MAX = 20.0


@dataclass
class WorkLoop:
    nodes: Nodes
    stop: Stop
    queue: str
    virtual_host: str
    concurrency: int
    attempts: int
    lease: float

    def __post_init__(self) -> None:
        if self.concurrency < 1 or self.attempts < 1 or self.lease < 1:
            raise ValueError("concurrency, attempts and lease must be at least 1")

    async def run(self, handler: Callable[[Message], Awaitable[object]]) -> None:
        running: set[asyncio.Task[None]] = set()
        try:
            while not self.stop.is_set:
                if len(running) >= self.concurrency:
                    await asyncio.wait(running, return_when=asyncio.FIRST_COMPLETED)
                else:
                    for message in await self._take(self.concurrency - len(running)):
                        running.add(asyncio.create_task(self._handle(message, handler)))
                running = {task for task in running if not task.done()}
        except asyncio.CancelledError:
            for task in running:
                task.cancel()
            raise
        finally:
            await asyncio.gather(*running, return_exceptions=True)

    async def _take(self, count: int) -> list[v1.LeasedMessage]:
        request = v1.TakeRequest(
            queue=self.queue, virtual_host=self.virtual_host, max_messages=min(count, _TAKE_MESSAGES_MAX),
            wait_ms=_TAKE_WAIT_MS, lease_ms=int(self.lease * 1000), max_message_bytes=MESSAGE_BYTES_MAX,
        )
        taken: v1.TakeResponse | None = await self.stop.unless_set(self.nodes.call(request, timeout=math.inf), _STOP_GRACE_SECONDS)
        return list(taken.messages) if taken else []

    async def _handle(self, message: v1.LeasedMessage, handler: Callable[[Message], Awaitable[object]]) -> None:
        outcome = v1.SettleRequest(queue=self.queue, virtual_host=self.virtual_host, receipts=[message.receipt], outcome=v1.OUTCOME_REQUEUE)
        extending = asyncio.create_task(self._extend(message.receipt))
        try:
            await handler(Message(message.body, headers_of(message.headers), message.returns + 1))
            outcome.outcome = v1.OUTCOME_FINISH
        except Exception as error:
            logger.warning("attempt %d at a message of queue %s has failed", message.returns + 1, self.queue, exc_info=error)
            if isinstance(error, Reject) or message.returns + 1 >= self.attempts and await self._has_dead_letters():
                text = f"{type(error).__name__}: {error}".encode(errors="replace")[:_ERROR_BYTES_MAX]
                outcome.outcome, outcome.error = v1.OUTCOME_REJECT, text.decode(errors="ignore")
            else:
                outcome.delay_ms = min(_DELAY_MS_MIN << min(message.returns, 20), _DELAY_MS_MAX)
        finally:
            try:
                await self.nodes.call(outcome, timeout=min(self.lease, _SETTLE_SECONDS_MAX))
            except HighwaterError as error:
                logger.warning("a handled message of queue %s may come again: %s", self.queue, error)
            finally:
                extending.cancel()

    async def _extend(self, receipt: str) -> None:
        request = v1.ExtendRequest(queue=self.queue, virtual_host=self.virtual_host, receipts=[receipt], lease_ms=int(self.lease * 1000))
        while True:
            await asyncio.sleep(self.lease / 3)
            with suppress(HighwaterError):
                if (await self.nodes.call(request, timeout=self.lease)).ended_receipts:
                    logger.warning("the lease of a message of queue %s has expired, so another worker may have it", self.queue)
                    return

    async def _has_dead_letters(self) -> bool:
        """Without a dead-letter queue, a rejection would delete the message."""
        try:
            described = await self.nodes.call(v1.DescribeQueueRequest(name=self.queue, virtual_host=self.virtual_host))
        except HighwaterError:
            return False
        return bool(described.queue.HasField("dead_letter_exchange"))
