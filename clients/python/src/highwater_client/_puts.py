"""Puts messages into queues, each once. Concurrent calls share a request when a few are in flight already."""

import asyncio
from collections import deque
from dataclasses import dataclass, field
from time import monotonic
from typing import NamedTuple

from . import v1
from ._errors import HighwaterError
from ._nodes import Nodes, RefusedAtOnce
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
        start = v1.InitQueueWriterRequest(queue=to.queue, virtual_host=to.virtual_host)
        token = self._tokens.pop() if self._tokens else (await self._nodes.call(start, timeout=deadline - monotonic())).token
        request = v1.PutMessagesRequest(queue=to.queue, virtual_host=to.virtual_host, delay_ms=to.delay_ms, messages=messages, token=token)
        response = await self._nodes.call(request, timeout=deadline - monotonic(), tells_refusal=is_shared, node_id=self._leaders.get(to, 0))
        self._tokens.append(response.token)
        if len(self._leaders) > _KNOWN_LEADERS_MAX:
            self._leaders.clear()
        self._leaders[to] = response.leader
