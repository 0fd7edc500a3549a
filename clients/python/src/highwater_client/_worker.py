"""The loop of a queue's worker: takes messages, keeps their leases, and reports their outcomes.

While its handlers are quick, it takes further messages along, because a Take costs more than they do. It gives those back that
have not had their turn soon.

A runner passes one message after another to the handler, as a task or on a thread. It ends when no message waits.
"""

import asyncio
import math
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from contextlib import contextmanager, suppress
from itertools import batched
from time import monotonic
from typing import Any

from . import v1
from ._connections import MESSAGE_BYTES_MAX
from ._errors import HighwaterError, Reject
from ._nodes import Nodes, logger
from ._records import Message, headers_of
from ._stop import Stop

# A message whose Take was given up would wait for its lease. So a Take is short enough that a stop can wait for it.
_TAKE_WAIT_MS = 500
_STOP_GRACE_SECONDS = 0.9
_TAKE_MESSAGES_MAX = 1000
# The extra messages of a Take are this much work. Those that still wait after the longer time go back.
_EXTRA_WORK_SECONDS, _EXTRA_WAIT_SECONDS = 0.05, 0.25
# A Take asks for at most this many extra messages for each that the one before it has brought.
_EXTRA_GROWTH = 16
# The average time of a handler is that of about its last this many messages.
_PACE_SAMPLES = 4
# A task whose handler never waits lets the event loop run this often.
_BUSY_SECONDS_MAX = 0.005
_DELAY_MS_MIN, _DELAY_MS_MAX = 1000, 300_000
_ERROR_BYTES_MAX = 1000
_SETTLE_SECONDS_MAX = 20.0


class WorkLoop:
    def __init__(self, nodes: Nodes, stop: Stop, queue: str, virtual_host: str, concurrency: int, attempts: int, lease: float) -> None:
        if concurrency < 1 or attempts < 1 or lease < 1:
            raise ValueError("concurrency, attempts and lease must be at least 1")
        self.stop, self.concurrency = stop, concurrency
        self._nodes, self._queue, self._virtual_host, self._attempts, self._lease = nodes, queue, virtual_host, attempts, lease
        # The receipts whose leases are renewed, and whether each is still without an outcome.
        self._leased: dict[str, bool] = {}
        self._settling: set[asyncio.Task[None]] = set()
        self._taken = 0
        # The node that keeps the leases, or 0.
        self._coordinator = 0
        self._releasing: asyncio.TimerHandle | None = None
        # Runners on other threads use only the following fields.
        self._extra: deque[v1.LeasedMessage] = deque()
        self._extra_until = 0.0
        self._handler_seconds, self._samples = _EXTRA_WORK_SECONDS, 0
        self._finished: deque[str] = deque()
        self._is_finishing = False

    async def run_task(self, handler: Callable[[Message], Awaitable[object]], first: v1.LeasedMessage) -> None:
        paused_at = monotonic()
        for leased in self._turns(first):
            with self._attempt(leased) as message:
                await handler(message)
            if monotonic() > paused_at + _BUSY_SECONDS_MAX:
                await asyncio.sleep(0)
                paused_at = monotonic()

    def run_thread(self, handler: Callable[[Message], object], first: v1.LeasedMessage) -> None:
        for leased in self._turns(first):
            with self._attempt(leased) as message:
                handler(message)

    async def run(self, start_runner: Callable[[v1.LeasedMessage], Awaitable[None]]) -> None:
        runners: set[asyncio.Future[None]] = set()
        extending = asyncio.create_task(self._extend())
        try:
            while not self.stop.is_set:
                if len(runners) >= self.concurrency:
                    await asyncio.wait(runners, return_when=asyncio.FIRST_COMPLETED)
                elif self._settling and len(self._leased) > self.concurrency + _TAKE_MESSAGES_MAX:
                    await asyncio.wait(self._settling, return_when=asyncio.FIRST_COMPLETED)
                else:
                    runners |= {asyncio.ensure_future(start_runner(first)) for first in await self._take(self.concurrency - len(runners))}
                runners = {runner for runner in runners if not runner.done()}
        except asyncio.CancelledError:
            for runner in runners:
                runner.cancel()
            raise
        finally:
            try:
                await self._wind_up(runners)
            finally:
                extending.cancel()

    async def _wind_up(self, runners: set[asyncio.Future[None]]) -> None:
        self._release_extra()
        await asyncio.gather(*runners, return_exceptions=True)
        # The last outcomes reach this loop only in its next round.
        await asyncio.sleep(0)
        while self._settling:
            await asyncio.wait(self._settling)
        # Their handlers were interrupted, so another worker can have them at once.
        for receipts in batched(list(self._leased), _TAKE_MESSAGES_MAX):
            await self._settle(v1.SettleRequest(receipts=receipts, outcome=v1.OUTCOME_REQUEUE))

    async def _take(self, count: int) -> list[v1.LeasedMessage]:
        """Returns the first message of each new runner."""
        quick = self.concurrency * (math.ceil(_EXTRA_WORK_SECONDS / max(self._handler_seconds, 1e-6)) - 1)
        request = v1.TakeRequest(
            queue=self._queue, virtual_host=self._virtual_host, max_messages=min(count, _TAKE_MESSAGES_MAX),
            extra_messages=min(quick, _EXTRA_GROWTH * self._taken, _TAKE_MESSAGES_MAX),
            wait_ms=_TAKE_WAIT_MS, lease_ms=int(self._lease * 1000), max_message_bytes=MESSAGE_BYTES_MAX,
        )
        taken: v1.TakeResponse | None = await self.stop.unless_set(self._call(request, math.inf), _STOP_GRACE_SECONDS)
        # Idle workers stay spread over the nodes, and one with a rack keeps its messages from crossing zones twice.
        self._coordinator = taken.coordinator if taken and not self._nodes.rack else 0
        messages = list(taken.messages) if taken else []
        self._leased |= {message.receipt: True for message in messages}
        self._taken = len(messages)
        if len(messages) > count:
            self._extra_until = monotonic() + _EXTRA_WAIT_SECONDS
            self._extra.extend(messages[count:])
            if self._releasing:
                self._releasing.cancel()
            self._releasing = asyncio.get_running_loop().call_later(_EXTRA_WAIT_SECONDS, self._release_extra)
        return messages[:count]

    def _turns(self, first: v1.LeasedMessage) -> Iterator[v1.LeasedMessage]:
        yield first
        while not self.stop.is_set and monotonic() < self._extra_until and (following := self._next_extra()):
            yield following

    def _next_extra(self) -> v1.LeasedMessage | None:
        """Another thread can take the last one at any time."""
        try:
            return self._extra.popleft()
        except IndexError:
            return None

    def _release_extra(self) -> None:
        if receipts := [message.receipt for message in iter(self._next_extra, None)]:
            self._taken = 0
            self._start(self._settle(v1.SettleRequest(receipts=receipts, outcome=v1.OUTCOME_RELEASE)))

    @contextmanager
    def _attempt(self, leased: v1.LeasedMessage) -> Iterator[Message]:
        began = monotonic()
        try:
            yield Message(leased.body, headers_of(leased.headers), leased.returns + 1)
        except BaseException as error:
            self.stop.call_soon(lambda failure=error: self._start(self._fail(leased, failure)))  # type: ignore[misc]
            if not isinstance(error, Exception):
                raise
            logger.warning("attempt %d at a message of queue %s has failed", leased.returns + 1, self._queue, exc_info=error)
        else:
            self._finished.append(leased.receipt)
            if not self._is_finishing:
                self._is_finishing = True
                self.stop.call_soon(lambda: self._start(self._finish()))
        self._samples = min(self._samples + 1, _PACE_SAMPLES)
        self._handler_seconds += (monotonic() - began - self._handler_seconds) / self._samples

    def _start(self, settling: Coroutine[Any, Any, None]) -> None:
        self._settling.add(task := asyncio.create_task(settling))
        task.add_done_callback(self._settling.discard)

    async def _finish(self) -> None:
        while self._finished:
            receipts = [self._finished.popleft() for _ in range(min(len(self._finished), _TAKE_MESSAGES_MAX))]
            await self._settle(v1.SettleRequest(receipts=receipts, outcome=v1.OUTCOME_FINISH))
        self._is_finishing = False
        # A thread may have added one just before.
        if self._finished:
            self._is_finishing = True
            self._start(self._finish())

    async def _fail(self, leased: v1.LeasedMessage, error: BaseException) -> None:
        outcome = v1.SettleRequest(receipts=[leased.receipt], outcome=v1.OUTCOME_REQUEUE)
        if isinstance(error, Exception):
            if isinstance(error, Reject) or leased.returns + 1 >= self._attempts and await self._has_dead_letters():
                text = f"{type(error).__name__}: {error}".encode(errors="replace")[:_ERROR_BYTES_MAX]
                outcome.outcome, outcome.error = v1.OUTCOME_REJECT, text.decode(errors="ignore")
            else:
                outcome.delay_ms = min(_DELAY_MS_MIN << min(leased.returns, 20), _DELAY_MS_MAX)
        await self._settle(outcome)

    async def _settle(self, request: v1.SettleRequest) -> None:
        request.queue, request.virtual_host, receipts = self._queue, self._virtual_host, list(request.receipts)
        self._leased |= dict.fromkeys(receipts, False)
        try:
            await self._call(request, min(self._lease, _SETTLE_SECONDS_MAX))
        except HighwaterError as error:
            logger.warning("%d handled messages of queue %s may come again: %s", len(receipts), self._queue, error)
        for receipt in receipts:
            self._leased.pop(receipt, None)

    async def _extend(self) -> None:
        while True:
            await asyncio.sleep(self._lease / 3)
            for receipts in batched(list(self._leased), _TAKE_MESSAGES_MAX):
                request = v1.ExtendRequest(
                    queue=self._queue, virtual_host=self._virtual_host, receipts=receipts, lease_ms=int(self._lease * 1000)
                )
                with suppress(HighwaterError):
                    for receipt in filter(self._leased.get, (await self._call(request, self._lease)).ended_receipts):
                        logger.warning("the lease of a message of queue %s has expired, so another worker may have it", self._queue)
                        del self._leased[receipt]

    async def _call(self, request: v1.TakeRequest | v1.SettleRequest | v1.ExtendRequest, timeout: float) -> Any:
        return await self._nodes.call(request, timeout=timeout, node_id=self._coordinator)

    async def _has_dead_letters(self) -> bool:
        """Without a dead-letter queue, a rejection would delete the message."""
        try:
            described = await self._nodes.call(v1.DescribeQueueRequest(name=self._queue, virtual_host=self._virtual_host))
        except HighwaterError:
            return False
        return bool(described.queue.HasField("dead_letter_exchange"))
