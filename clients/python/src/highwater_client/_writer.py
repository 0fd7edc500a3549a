"""Collects records into requests, and writes each once.

A topic has one request in flight, so its records are stored in the order of their calls. Those that arrive meanwhile form the
next request. A task of the writer owns the token: a caller that is cancelled cannot leave it half used.
"""

import asyncio
from collections import deque
from time import monotonic

from . import v1
from ._errors import Closed, HighwaterError, InvalidRequest, NotFound, Unavailable
from ._nodes import Nodes
from ._records import NewRecord, Written

# A node splits a partition's records into at most five batches, of 1 MiB by default.
_BATCH_BYTES_MAX = 4_000_000
# Unless it can, they must not exceed a topic's default `max.message.bytes` together.
_UNSPLIT_BYTES_MAX = 500_000
# A batch has one deadline, so it takes no record that would lose more than this part of its timeout.
_BATCH_AGE_MAX = 0.02
_WAITING_BYTES_MAX = 32 << 20
# What a waiting record takes besides its content.
_RECORD_BYTES = 200
# Bounds the records of other threads that the event loop has not seen yet.
_INBOX_BYTES_MAX = 2 << 20
# A loop that adds records pauses after about a millisecond.
_PAUSE_AFTER_BYTES = 200_000


class _Batch:
    __slots__ = ("request", "add_record", "callers", "bytes", "began", "done")

    def __init__(self) -> None:
        self.request = v1.WriteRequest()
        self.add_record = self.request.records.add
        # None for a record of `send`.
        self.callers: list[asyncio.Future[Written] | None] = []
        self.bytes = 0
        self.began = monotonic()
        self.done = asyncio.Event()


class _Topic:
    def __init__(self, name: str) -> None:
        self.name = name
        self.token = ""
        self.can_split = False
        self.waiting: deque[_Batch] = deque()
        self.newest: _Batch | None = None
        self.task: asyncio.Task[None] | None = None


class Writer:
    def __init__(self, nodes: Nodes, transaction: v1.TransactionHandle | None = None) -> None:
        self._nodes = nodes
        self._transaction = transaction
        self._topics: dict[str, _Topic] = {}
        self._bytes = 0
        self._has_room = asyncio.Event()
        # The lock is fair, so callers that wait for room keep their order.
        self._turn = asyncio.Lock()
        self._blocked = 0
        self._failure: Exception | None = None
        self._is_closed = False
        self._batch_bytes_max = _UNSPLIT_BYTES_MAX
        self._unpaused_bytes = 0
        # Other threads change only these two. They have no lock, because a signal handler can close the client.
        self._inbox: deque[tuple[str, NewRecord]] = deque()
        self._is_inbox_announced = False

    def is_used(self) -> bool:
        return bool(self._topics)

    def is_full(self) -> bool:
        return self._blocked > 0 or self._bytes >= _WAITING_BYTES_MAX

    async def wait_for_room(self) -> None:
        self._blocked += 1
        try:
            async with self._turn:
                while self._bytes >= _WAITING_BYTES_MAX and not self._is_closed:
                    self._has_room.clear()
                    await self._has_room.wait()
        finally:
            self._blocked -= 1

    def add(self, name: str, record: NewRecord, caller: asyncio.Future[Written] | None) -> bool:
        """Returns whether a caller that does not wait should now let the event loop run."""
        self._refuse_if_closed()
        if self._inbox:
            self._empty_inbox()
        self._add(name, record, caller, monotonic())
        self._unpaused_bytes += record[1] + _RECORD_BYTES
        if self._unpaused_bytes < _PAUSE_AFTER_BYTES:
            return False
        self._unpaused_bytes = 0
        return True

    def offer(self, name: str, record: NewRecord, loop: asyncio.AbstractEventLoop) -> bool:
        """Takes a record of `send` from another thread without waiting for `loop`, unless that has to decide something.

        The record's fields must be valid, because nobody could be told otherwise.
        """
        inbox = self._inbox
        if type(name) is not str or self._failure or self._is_closed:
            return False
        if self.is_full() or len(inbox) * (record[1] + _RECORD_BYTES) > _INBOX_BYTES_MAX:
            return False
        inbox.append((name, record))
        self._refuse_if_closed()
        if not self._is_inbox_announced:
            self._is_inbox_announced = True
            loop.call_soon_threadsafe(self._empty_inbox)
        return True

    def _empty_inbox(self) -> None:
        self._is_inbox_announced = False
        take, now = self._inbox.popleft, monotonic()
        for _ in range(len(self._inbox)):
            name, record = take()
            self._add(name, record, None, now)

    def _refuse_if_closed(self) -> None:
        if self._is_closed:
            raise Closed("the transaction has ended" if self._transaction else "the client is closed")

    def _add(self, name: str, record: NewRecord, caller: asyncio.Future[Written] | None, now: float) -> None:
        topic = self._topics.get(name) or self._topics.setdefault(name, _Topic(name))
        size, batch = record[1] + _RECORD_BYTES, topic.waiting[-1] if topic.waiting else None
        if batch is None or batch.bytes + size > self._batch_bytes_max or now - batch.began > _BATCH_AGE_MAX * self._nodes.timeout:
            batch = topic.newest = _Batch()
            topic.waiting.append(batch)
            topic.task = topic.task or asyncio.create_task(self._drain(topic))
        batch.add_record(**record[0])
        batch.callers.append(caller)
        batch.bytes += size
        self._bytes += size

    def raise_failure(self) -> None:
        """Reports the first failure that no caller has waited for. In a transaction, every failure lasts."""
        if failure := self._failure:
            self._failure = failure if self._transaction else None
            raise failure

    async def flush(self) -> None:
        self._empty_inbox()
        if self._blocked:
            await self.wait_for_room()
        for batch in [topic.newest for topic in self._topics.values() if topic.newest]:
            await batch.done.wait()
        self.raise_failure()

    def close(self) -> None:
        """Gives up the records that are not stored yet."""
        self._is_closed = True
        self._empty_inbox()
        self._has_room.set()
        for topic in self._topics.values():
            while topic.waiting:
                batch = topic.waiting.popleft()
                self._fail(batch.callers, Closed("the record was not written, because its client or transaction has ended"))
                batch.done.set()
            if topic.task:
                topic.task.cancel()

    async def _drain(self, topic: _Topic) -> None:
        while topic.waiting:
            batch = topic.waiting.popleft()
            try:
                # It is empty if its only record had a field of the wrong type.
                if batch.callers:
                    await self._store(topic, batch.request, batch.callers, batch.began + self._nodes.timeout)
            except asyncio.CancelledError:
                self._fail(batch.callers, Unavailable("the client has ended during the write", "CANCELLED"))
                raise
            finally:
                self._bytes -= batch.bytes
                self._has_room.set()
                batch.done.set()
        topic.task = topic.newest = None

    async def _store(
        self, topic: _Topic, request: v1.WriteRequest, callers: list[asyncio.Future[Written] | None], deadline: float
    ) -> None:
        try:
            response = await self._write(topic, request, deadline)
        except Exception as error:
            # A node checks all records before it writes one. So the others need not fail with one that it refuses.
            is_refused = isinstance(error, InvalidRequest | NotFound) and bool(topic.token) and not self._transaction
            if is_refused and len(callers) > 1:
                for half in slice(len(callers) // 2), slice(len(callers) // 2, None):
                    await self._store(topic, v1.WriteRequest(records=request.records[half]), callers[half], deadline)
            else:
                # With the same token, the next records would pass for a repetition of these.
                topic.token = ""
                self._fail(callers, error)
            return
        topic.token = response.token
        if not any(callers):
            return
        for caller, place in zip(callers, zip(response.partitions, response.offsets)):
            if caller is not None and not caller.done():
                caller.set_result(tuple.__new__(Written, place))

    async def _write(self, topic: _Topic, request: v1.WriteRequest, deadline: float) -> v1.WriteResponse:
        if self._transaction:
            self.raise_failure()
        if monotonic() >= deadline:
            raise Unavailable("the record was not written, because earlier ones have used up its timeout", "DEADLINE_EXCEEDED")
        is_new = not topic.token
        if is_new:
            begun: v1.InitWriterResponse = await self._nodes.call(v1.InitWriterRequest(topic=topic.name), timeout=deadline - monotonic())
            topic.token, topic.can_split = begun.token, begun.can_split
            self._batch_bytes_max = _BATCH_BYTES_MAX if begun.can_split else _UNSPLIT_BYTES_MAX
        request.MergeFrom(v1.WriteRequest(topic=topic.name, token=topic.token, transaction=self._transaction))
        request.may_split = topic.can_split
        try:
            response: v1.WriteResponse = await self._nodes.call(request, timeout=deadline - monotonic())
        except HighwaterError as error:
            if error.code != "UNKNOWN_TOPIC_ID" or is_new or self._transaction:
                raise
            # The topic was created again.
            topic.token = ""
            return await self._write(topic, request, deadline)
        return response

    def _fail(self, callers: list[asyncio.Future[Written] | None], error: Exception) -> None:
        for caller in callers:
            if caller is not None and not caller.done():
                caller.set_exception(error)
        if self._transaction or None in callers:
            self._failure = self._failure or error
