"""Collects records into requests, and writes each once.

A topic has one request in flight, so its records are stored in the order of their calls. Those that arrive meanwhile form the
next request. A task of the writer owns the token: a caller that is cancelled cannot leave it half used.

If a node postpones a partition, another task repeats its records, and the topic's requests skip that partition. The skipped
records are parked, and go to the front of the line once that task has ended.
"""

import asyncio
from collections import deque
from collections.abc import Coroutine, Iterable
from itertools import groupby
from operator import itemgetter
from time import monotonic
from typing import Any

from . import v1
from ._errors import Closed, HighwaterError, InvalidRequest, NotFound, Unavailable
from ._nodes import Nodes
from ._records import Written

# A node splits a partition's records into at most five batches, of 1 MiB by default.
_BATCH_BYTES_MAX = 4_000_000
# Unless it can, they must not exceed a topic's default `max.message.bytes` together.
UNSPLIT_BYTES_MAX = 500_000
# A batch has one deadline, so it takes no record that would lose more than this part of its timeout.
BATCH_AGE_MAX = 0.02
_WAITING_BYTES_MAX = 32 << 20
# What a waiting record takes besides its content.
RECORD_BYTES = 200
# Bounds the records of other threads that the event loop has not seen yet.
_INBOX_BYTES_MAX = 1_000_000
# A loop that adds records pauses after about a millisecond.
_PAUSE_AFTER_BYTES = 200_000
# For how long a node may postpone the same records. After that, it may be the one that cannot reach their leader.
_POSTPONED_AT_ONE_NODE_SECONDS = 5.0

Caller = asyncio.Future[Written]


class _Batch:
    __slots__ = ("records", "callers", "bytes", "began", "is_sent")

    def __init__(self, began: float) -> None:
        # As fields of a `WriteRequest`.
        self.records: list[bytes] = []
        # By the places of their records. A record of `send` has none.
        self.callers: dict[int, Caller] = {}
        self.bytes = 0
        self.began = began
        self.is_sent = False


class _Topic:
    def __init__(self, name: str) -> None:
        self.name = name
        self.token = ""
        self.can_split = False
        self.waiting: deque[_Batch] = deque()
        self.is_draining = False
        self.postponed: set[int] = set()
        # By skipped partition.
        self.parked: dict[int, deque[_Batch]] = {}


class Writer:
    def __init__(self, nodes: Nodes, transaction: v1.TransactionHandle | None = None) -> None:
        self._nodes = nodes
        self._transaction = transaction
        self._topics: dict[str, _Topic] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self._unfinished: set[_Batch] = set()
        self._bytes = 0
        # Set and replaced whenever a batch is finished.
        self._progress = asyncio.Event()
        # The lock is fair, so callers that wait for room keep their order.
        self._turn = asyncio.Lock()
        self._blocked = 0
        self._failure: Exception | None = None
        self._is_closed = False
        self._batch_bytes_max = UNSPLIT_BYTES_MAX
        self._batch_age_max = BATCH_AGE_MAX * nodes.timeout
        self._unpaused_bytes = 0
        # Other threads change only these two. They have no lock, because a signal handler can close the client.
        self._inbox: deque[tuple[str, bytes]] = deque()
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
                    await self._progress.wait()
        finally:
            self._blocked -= 1

    def add(self, name: str, record: bytes, caller: Caller | None) -> bool:
        """Returns whether a caller that does not wait should now let the event loop run."""
        if self._is_closed:
            raise self._closed()
        if self._inbox:
            self._empty_inbox()
        topic = self._topics.get(name) or self._new_topic(name)
        self._unpaused_bytes += self._append(topic.waiting, record, caller, monotonic())
        if not topic.is_draining:
            self._start_draining(topic)
        if self._unpaused_bytes < _PAUSE_AFTER_BYTES:
            return False
        self._unpaused_bytes = 0
        return True

    def offer(self, name: str, record: bytes, loop: asyncio.AbstractEventLoop) -> bool:
        """Takes a record of `send` from another thread without waiting for `loop`, unless that has to decide something."""
        inbox = self._inbox
        if name not in self._topics or self._failure or self._is_closed:
            return False
        if self._blocked or self._bytes >= _WAITING_BYTES_MAX or len(inbox) * (len(record) + RECORD_BYTES) > _INBOX_BYTES_MAX:
            return False
        inbox.append((name, record))
        if self._is_closed:
            raise self._closed()
        if not self._is_inbox_announced:
            self._is_inbox_announced = True
            loop.call_soon_threadsafe(self._empty_inbox)
        return True

    def raise_failure(self) -> None:
        """Reports the first failure that no caller has waited for. In a transaction, every failure lasts."""
        if failure := self._failure:
            self._failure = failure if self._transaction else None
            raise failure

    async def flush(self) -> None:
        self._empty_inbox()
        if self._blocked:
            await self.wait_for_room()
        now = monotonic()
        while any(batch.began <= now for batch in self._unfinished):
            await self._progress.wait()
        self.raise_failure()

    def close(self) -> None:
        """Gives up the records that are not stored yet."""
        self._is_closed = True
        self._empty_inbox()
        for task in self._tasks:
            task.cancel()
        unsent = Closed("the record was not written, because its client or transaction has ended")
        for batch in list(self._unfinished):
            self._fail(batch, Unavailable("the client has ended during the write", "CANCELLED") if batch.is_sent else unsent)

    def _closed(self) -> Closed:
        return Closed("the transaction has ended" if self._transaction else "the client is closed")

    def _new_topic(self, name: str) -> _Topic:
        # A name of the wrong type must fail in its own call.
        v1.InitWriterRequest(topic=name)
        return self._topics.setdefault(name, _Topic(name))

    def _empty_inbox(self) -> None:
        self._is_inbox_announced = False
        take, now = self._inbox.popleft, monotonic()
        for name, offered in groupby([take() for _ in range(len(self._inbox))], itemgetter(0)):
            topic, records = self._topics[name], list(map(itemgetter(1), offered))
            size = sum(map(len, records)) + RECORD_BYTES * len(records)
            if size <= self._batch_bytes_max:
                self._make_room(topic.waiting, size, now).records += records
            else:
                for record in records:
                    self._append(topic.waiting, record, None, now)
            if not topic.is_draining:
                self._start_draining(topic)

    def _append(self, line: deque[_Batch], record: bytes, caller: Caller | None, began: float) -> int:
        """Returns the memory that the record takes."""
        batch = self._make_room(line, size := len(record) + RECORD_BYTES, began)
        if caller is not None:
            batch.callers[len(batch.records)] = caller
        batch.records.append(record)
        return size

    def _make_room(self, line: deque[_Batch], size: int, began: float) -> _Batch:
        """Counts records of this size, and returns the batch that must get them."""
        batch = line[-1] if line else None
        # An older record would hide from `flush` in a younger batch.
        if batch is None or batch.bytes + size > self._batch_bytes_max or not 0 <= began - batch.began <= self._batch_age_max:
            line.append(batch := _Batch(began))
            self._unfinished.add(batch)
        batch.bytes += size
        self._bytes += size
        return batch

    def _part_of(self, whole: _Batch, places: Iterable[int]) -> _Batch:
        self._unfinished.add(part := _Batch(whole.began))
        for place in places:
            if place in whole.callers:
                part.callers[len(part.records)] = whole.callers[place]
            part.records.append(whole.records[place])
            part.bytes += len(whole.records[place]) + RECORD_BYTES
        self._bytes += part.bytes
        return part

    def _finish(self, batch: _Batch) -> None:
        self._unfinished.remove(batch)
        self._bytes -= batch.bytes
        self._progress.set()
        self._progress = asyncio.Event()

    def _fail(self, batch: _Batch, error: Exception) -> None:
        for caller in batch.callers.values():
            if not caller.done():
                caller.set_exception(error)
        if self._transaction or len(batch.callers) < len(batch.records):
            self._failure = self._failure or error
        self._finish(batch)

    def _start(self, work: Coroutine[Any, Any, None]) -> None:
        self._tasks.add(task := asyncio.create_task(work))
        task.add_done_callback(self._tasks.discard)

    def _start_draining(self, topic: _Topic) -> None:
        topic.is_draining = True
        self._start(self._drain(topic))

    async def _drain(self, topic: _Topic) -> None:
        while True:
            for partition in topic.parked.keys() - topic.postponed:
                topic.waiting.extendleft(reversed(topic.parked.pop(partition)))
            if not topic.waiting:
                break
            await self._store(topic, topic.waiting.popleft())
        topic.is_draining = False

    async def _store(self, topic: _Topic, batch: _Batch) -> None:
        batch.is_sent = True
        try:
            request, response = await self._write(topic, batch)
        except Exception as error:
            # A node checks all records before it writes one. So the others need not fail with one that it refuses.
            is_refused = isinstance(error, InvalidRequest | NotFound) and bool(topic.token) and not self._transaction
            if is_refused and (count := len(batch.records)) > 1:
                topic.waiting.extendleft([self._part_of(batch, range(count // 2, count)), self._part_of(batch, range(count // 2))])
                self._finish(batch)
            else:
                # With the same token, the next records would pass for a repetition of these.
                topic.token = ""
                self._fail(batch, error)
            return
        topic.token = response.token
        if topic.parked:
            for place, partition in enumerate(response.partitions):
                if partition in topic.parked:
                    self._append(topic.parked[partition], batch.records[place], batch.callers.get(place), batch.began)
        if postponed := self._confirm(batch, response):
            partitions = {detail.partition for detail in response.postponed}
            topic.postponed |= partitions
            topic.parked |= {partition: deque() for partition in partitions}
            self._start(self._repeat_postponed(topic, request, postponed, list(response.postponed)))

    def _confirm(self, batch: _Batch, response: v1.WriteResponse) -> _Batch | None:
        """Finishes a batch, and returns the records of it that are postponed."""
        partitions, offsets, rest = response.partitions, response.offsets, None
        for place, caller in batch.callers.items():
            if (offset := offsets[place]) >= 0 and not caller.done():
                caller.set_result(tuple.__new__(Written, (partitions[place], offset)))
        if postponed := {detail.partition for detail in response.postponed}:
            rest = self._part_of(batch, (place for place, partition in enumerate(partitions) if partition in postponed))
            rest.is_sent = True
        self._finish(batch)
        return rest

    async def _repeat_postponed(self, topic: _Topic, request: v1.WriteRequest, batch: _Batch | None, causes: list[v1.ErrorDetail]) -> None:
        moved_at = monotonic()
        while batch:
            earlier = causes
            try:
                response = await self._call(request, batch)
                batch, causes = self._confirm(batch, response), list(response.postponed)
            except HighwaterError as error:
                if isinstance(error, Unavailable):
                    what = f"partition {causes[0].partition} of '{topic.name}' has not confirmed the record in time"
                    error = Unavailable(f"{what}: {causes[0].message}", causes[0].code)
                assert batch
                self._fail(batch, error)
                batch, causes = None, []
            topic.postponed -= {detail.partition for detail in earlier} - {detail.partition for detail in causes}
            if not topic.is_draining:
                self._start_draining(topic)
            if causes and monotonic() > moved_at + _POSTPONED_AT_ONE_NODE_SECONDS:
                self._nodes.try_another(f"a write to '{topic.name}' is postponed: {causes[0].message}", moved_at)
                moved_at = monotonic()

    async def _write(self, topic: _Topic, batch: _Batch) -> tuple[v1.WriteRequest, v1.WriteResponse]:
        """Returns the request without its records, and the response."""
        if self._transaction:
            self.raise_failure()
        is_new = not topic.token
        if is_new:
            begun: v1.InitWriterResponse = await self._nodes.call(v1.InitWriterRequest(topic=topic.name), timeout=self._seconds_left(batch))
            topic.token, topic.can_split = begun.token, begun.can_split
            self._batch_bytes_max = _BATCH_BYTES_MAX if begun.can_split else UNSPLIT_BYTES_MAX
        request = v1.WriteRequest(
            topic=topic.name, token=topic.token, transaction=self._transaction, may_split=topic.can_split,
            may_postpone=topic.can_split and not self._transaction, skipped_partitions=list(topic.parked),
        )
        try:
            return request, await self._call(request, batch)
        except HighwaterError as error:
            if error.code != "UNKNOWN_TOPIC_ID" or is_new or self._transaction:
                raise
            # The topic was created again.
            topic.token = ""
            return await self._write(topic, batch)

    async def _call(self, request: v1.WriteRequest, batch: _Batch) -> v1.WriteResponse:
        return v1.WriteResponse.FromString(await self._nodes.call_for_bytes(request, timeout=self._seconds_left(batch), fields=batch.records))

    def _seconds_left(self, batch: _Batch) -> float:
        if (seconds := batch.began + self._nodes.timeout - monotonic()) <= 0:
            raise Unavailable("the record was not written, because earlier ones have used up its timeout", "DEADLINE_EXCEEDED")
        return seconds
