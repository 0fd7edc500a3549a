"""Puts messages into queues, each once. Concurrent calls share a request when a few are in flight already."""

import asyncio
import threading
from collections import deque
from collections.abc import Coroutine
from dataclasses import dataclass, field
from time import monotonic
from typing import Any, NamedTuple

from . import v1
from ._errors import HighwaterError
from ._nodes import Nodes, RefusedAtOnce
from ._records import Data, Headers, encoded, new_headers
from ._writer import BATCH_AGE_MAX, RECORD_BYTES, UNSPLIT_BYTES_MAX

# For each queue and delay. With one, each call would wait for the one before it.
_IN_FLIGHT_MAX = 4
# Beyond this many queues, the client forgets their leaders, and learns them again.
_KNOWN_LEADERS_MAX = 10_000


class Destination(NamedTuple):
    """What the messages of a request have in common."""

    queue: str
    virtual_host: str
    delay_ms: int


def new_put(
    queue: str, body: Data, headers: Headers | None, key: str, priority: int, delay: float, virtual_host: str
) -> tuple[Destination, v1.NewQueueMessage]:
    message = v1.NewQueueMessage(body=encoded(body), headers=new_headers(headers), key=key, priority=priority)
    return Destination(queue, virtual_host, int(delay * 1000)), message


class _Waiting(NamedTuple):
    message: v1.NewQueueMessage
    deadline: float
    # False if the shared request was refused. Another message may be to blame, so the caller puts its own by itself.
    is_stored: asyncio.Future[bool]


@dataclass
class _Line:
    in_flight: int = 0
    waiting: deque[_Waiting] = field(default_factory=deque)


class Putter:
    def __init__(self, nodes: Nodes) -> None:
        self._nodes = nodes
        # Each request takes a token for itself. It gives one back only if it knows its outcome.
        self._tokens: list[int] = []
        self._lines: dict[Destination, _Line] = {}
        # From the last responses.
        self._leaders: dict[Destination, int] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        # Held by the thread in `put_blocking`. Besides the event loop, only that thread uses the tokens and the leaders.
        self._blocking = threading.Lock()

    def put_blocking(self, to: Destination, message: v1.NewQueueMessage) -> Coroutine[Any, Any, None] | None:
        """Makes the first attempt on the caller's thread, if no other put is running. Returns what the event loop must still do.

        The way through the loop wakes three more threads, which can take as long as the cluster does.
        """
        if self._lines or not self._blocking.acquire(blocking=False):
            return self.put(to, message)
        try:
            address, deadline = self._nodes.known_address(self._leaders.get(to, 0)), monotonic() + self._nodes.timeout
            if not address or (token := self._spare_token()) is None:
                return self.put(to, message)
            request = _request_for(to, [message], token)
            try:
                self._accept(to, self._nodes.attempt_blocking(request, address))
            except HighwaterError as error:
                return self._repeat(to, request, deadline, address, error)
            return None
        finally:
            self._blocking.release()

    async def put(self, to: Destination, message: v1.NewQueueMessage) -> None:
        line, deadline = self._lines.get(to) or self._lines.setdefault(to, _Line()), monotonic() + self._nodes.timeout
        if line.in_flight == _IN_FLIGHT_MAX:
            line.waiting.append(own := _Waiting(message, deadline, asyncio.get_running_loop().create_future()))
            if not await own.is_stored:
                await self._request(to, [message], deadline)
            return
        line.in_flight += 1
        try:
            await self._request(to, [message], deadline)
        finally:
            self._pass_turn(to, line)

    def _pass_turn(self, to: Destination, line: _Line) -> None:
        together: list[_Waiting] = []
        size, age_max = 0, BATCH_AGE_MAX * self._nodes.timeout
        while line.waiting:
            size += line.waiting[0].message.ByteSize() + RECORD_BYTES
            if together and (size > UNSPLIT_BYTES_MAX or line.waiting[0].deadline > together[0].deadline + age_max):
                break
            if not (first := line.waiting.popleft()).is_stored.done():
                together.append(first)
        if together:
            self._tasks.add(task := asyncio.create_task(self._put_together(to, line, together)))
            task.add_done_callback(self._tasks.discard)
            return
        line.in_flight -= 1
        if not line.in_flight:
            del self._lines[to]

    async def _put_together(self, to: Destination, line: _Line, together: list[_Waiting]) -> None:
        outcome: bool | Exception = True
        try:
            await self._request(to, [each.message for each in together], together[0].deadline, is_shared=True)
        except RefusedAtOnce:
            outcome = False
        except (HighwaterError, TypeError, ValueError) as error:
            outcome = error
        for caller in (each.is_stored for each in together if not each.is_stored.done()):
            caller.set_result(outcome) if isinstance(outcome, bool) else caller.set_exception(outcome)
        self._pass_turn(to, line)

    async def _request(self, to: Destination, messages: list[v1.NewQueueMessage], deadline: float, is_shared: bool = False) -> None:
        if (token := self._spare_token()) is None:
            start = v1.InitQueueWriterRequest(queue=to.queue, virtual_host=to.virtual_host)
            token = (await self._nodes.call(start, timeout=deadline - monotonic())).token
        request, leader = _request_for(to, messages, token), self._leaders.get(to, 0)
        self._accept(to, await self._nodes.call(request, timeout=deadline - monotonic(), tells_refusal=is_shared, node_id=leader))

    async def _repeat(self, to: Destination, request: v1.PutMessagesRequest, deadline: float, address: str, error: HighwaterError) -> None:
        """The request keeps its token, because the failed attempt may have stored the message."""
        self._nodes.note_failure(address, error)
        self._accept(to, await self._nodes.call(request, timeout=deadline - monotonic()))

    def _spare_token(self) -> int | None:
        # Another thread could take the last one between a check and `pop`.
        try:
            return self._tokens.pop()
        except IndexError:
            return None

    def _accept(self, to: Destination, response: v1.PutMessagesResponse) -> None:
        self._tokens.append(response.token)
        if len(self._leaders) > _KNOWN_LEADERS_MAX:
            self._leaders.clear()
        self._leaders[to] = response.leader


def _request_for(to: Destination, messages: list[v1.NewQueueMessage], token: int) -> v1.PutMessagesRequest:
    return v1.PutMessagesRequest(queue=to.queue, virtual_host=to.virtual_host, delay_ms=to.delay_ms, messages=messages, token=token)
