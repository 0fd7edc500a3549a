"""The client for asyncio. All tasks of an event loop can share one.

```python
async with highwater.aio.connect() as log:
    await log.write("orders", b"paid", key=b"ada")
```
"""

import asyncio
import os
from collections import defaultdict
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Generator, Iterable, Iterator, Mapping, Sequence
from contextlib import aclosing, asynccontextmanager
from functools import partial
from time import monotonic
from typing import Any, Self, TypeVar

import grpc
from google.protobuf.message import Message as Request

from . import _reading, v1
from ._connections import MESSAGE_BYTES_MAX
from ._errors import AlreadyExists, HighwaterError, KeyChanged, NotFound
from ._member import BACKLOG_PAGE_RECORDS, POLL_WAIT_MS, Member
from ._nodes import Nodes
from ._profile import Profile
from ._puts import Putter, new_put
from ._records import Data, Headers, History, Message, Page, Record, Start, Written, encoded, new_record, start_position
from ._stop import Stop
from ._transactions import TransactionalId
from ._worker import WorkLoop
from ._writer import Writer

__all__ = ["connect", "Client", "Consumer", "Transaction", "Worker"]

T = TypeVar("T")
# Administrative calls can take a while, and a repeated one may fail because the first has succeeded.
_SLOW_ATTEMPT_SECONDS = 30.0


def connect(
    servers: str | Sequence[str] | None = None, *, profile: str | os.PathLike[str] | None = None,
    timeout: float = 120, connect_timeout: float = 15, discover: bool = True, rack: str = "", compress: bool = False,
) -> Client:
    """Connects to a cluster, and fails unless a node answers within `connect_timeout`. Close the client, for example by `with`.

    With asyncio, the client connects in `async with` or `await`.

    - `servers`: addresses as `HOST:PORT`. By default `HIGHWATER_SERVER`, those of the profile, or `127.0.0.1:7400`.
    - `profile`: a file with addresses, certificates and a login. By default `HIGHWATER_PROFILE`.
    - `timeout`: the seconds for which a call is repeated, at one node after another. Loops wait for any time.
    - `discover`: whether the client also uses the cluster's other nodes. Switch it off to use only a proxy.
    - `rack`: the zone of this process, as in the nodes' `node.rack`. The client prefers a node there, and reads from its replicas.
    - `compress`: whether large requests travel with gzip. That takes several times as much CPU time, and changes nothing stored.
    """
    return Client(Nodes(Profile.find(servers, profile), timeout, rack, compress), connect_timeout, discover)


class _Writes:
    _writer: Writer

    async def write(
        self, topic: str, value: Data | None, *, key: Data | None = None, headers: Headers | None = None,
        partition: int | None = None, timestamp_ms: int | None = None,
    ) -> Written:
        """Writes a record once, and returns when it is durable. Text is stored as UTF-8.

        Concurrent writes share a request. A partition gets its records in the order of the calls. If the call is
        cancelled or raises `Unavailable`, the record may still be stored.
        """
        record, writer = new_record(value, key, headers, partition, timestamp_ms), self._writer
        if writer.is_full():
            await writer.wait_for_room()
        stored: asyncio.Future[Written] = asyncio.get_running_loop().create_future()
        writer.add(topic, record, stored)
        return await stored

    async def send(
        self, topic: str, value: Data | None, *, key: Data | None = None, headers: Headers | None = None,
        partition: int | None = None, timestamp_ms: int | None = None,
    ) -> None:
        """Like `write`, but waits only while 32 MiB of records are not stored yet.

        If the record cannot be stored, a later `send`, `flush` or the end of the client raises its error.
        """
        await self._send(topic, new_record(value, key, headers, partition, timestamp_ms))

    async def _send(self, topic: str, record: bytes) -> None:
        writer = self._writer
        writer.raise_failure()
        if writer.is_full():
            await writer.wait_for_room()
        if writer.add(topic, record, None):
            # Otherwise, a loop of `send` would keep the requests from leaving until the buffer is full.
            await asyncio.sleep(0)

    async def flush(self) -> None:
        """Waits until all earlier records are stored."""
        await self._writer.flush()


class Client(_Writes):
    """A connection to a cluster. Get one from `connect`."""

    def __init__(self, nodes: Nodes, connect_timeout: float, discover: bool) -> None:
        """@private"""
        self._nodes = nodes
        self._connect_timeout = connect_timeout
        self._discovers = discover
        self._writer = Writer(nodes)
        self._members: set[Member] = set()
        self._transactional_ids: dict[str, TransactionalId] = {}
        # Each call takes a token for itself. It gives one back only if it knows its outcome.
        self._append_tokens: defaultdict[str, list[str]] = defaultdict(list)
        self._putter = Putter(nodes)
        self._loop: asyncio.AbstractEventLoop | None = None

    def __await__(self) -> Generator[Any, None, Self]:
        return self.__aenter__().__await__()

    async def __aenter__(self) -> Self:
        if not self._loop:
            self._loop = asyncio.get_running_loop()
            try:
                await self._nodes.open(self._connect_timeout, self._discovers)
            except BaseException:
                await self._nodes.close()
                raise
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Leaves the groups, waits for the records of `send`, and closes the connections."""
        try:
            await asyncio.gather(*(member.leave() for member in self._members))
            await self._writer.flush()
        finally:
            self._writer.close()
            await self._nodes.close()

    def consume(
        self, topics: str | Sequence[str], *, group: str, start: Start = "earliest", instance_id: str = "", lease: float = 300,
        max_records: int = 0, stop_on_signals: bool = False, on_error: Callable[[HighwaterError], object] | None = None,
    ) -> Consumer:
        """Returns a member of a group. Loop over it to get this process's share of the topics.

        - `start`: where the group begins in a partition that it has never read.
        - `instance_id`: a name that a restarted process keeps, so that it has its partitions at once after a crash.
        - `lease`: the seconds that one record may take. After a crash, the other members wait this long.
        - `max_records`: the size of a page. By default, `pages` returns 500 records or 1 MB.
        - `stop_on_signals`: whether SIGINT and SIGTERM call `Consumer.stop`.
        - `on_error`: gets `RecordsLost`, and the errors of single partitions, which otherwise end the loop.
        """
        request = v1.PollRequest(
            group=group, topics=[topics] if isinstance(topics, str) else topics, start=start_position(start),
            instance_id=instance_id, lease_ms=max(1, int(lease * 1000)), max_records=max_records, manual_commit=True,
            wait_ms=POLL_WAIT_MS, max_message_bytes=MESSAGE_BYTES_MAX, client_id="highwater-client-python",
            wants_parts=True, rack=self._nodes.rack,
        )
        return Consumer(Member(self._nodes, request, self._stop(stop_on_signals), on_error), self._members)

    @asynccontextmanager
    async def transaction(
        self, transactional_id: str, *, consumer: Consumer | None = None, timeout: float = 60
    ) -> AsyncIterator[Transaction]:
        """A block whose writes all take effect at its end, or none if it raises.

        With `consumer`, the transaction also commits the records that its loop has handed out. After an abort, they come
        again. A process keeps its `transactional_id` across restarts, and its earlier process then gets `Fenced`.
        """
        if transactional_id not in self._transactional_ids:
            self._transactional_ids[transactional_id] = TransactionalId(self._nodes, transactional_id)
        member = consumer._member if consumer else None
        async with self._transactional_ids[transactional_id].transaction(member, int(timeout * 1000)) as writer:
            yield Transaction(writer)

    async def read(
        self, topic: str, *, start: Start = "earliest", cursor: str = "", partitions: Iterable[int] = (), follow: bool = False
    ) -> AsyncGenerator[Record, None]:
        """Returns the records of a topic without a group: up to its end, or with `follow` for ever."""
        async for page in self._pages(topic, start, cursor, partitions, follow, BACKLOG_PAGE_RECORDS):
            for record in page.records:
                yield record

    def read_pages(
        self, topic: str, *, start: Start = "earliest", cursor: str = "", partitions: Iterable[int] = (), follow: bool = False
    ) -> AsyncGenerator[Page, None]:
        """Like `read`, in pages. Each has a cursor, which replaces `start` and `partitions` in a later call."""
        return self._pages(topic, start, cursor, partitions, follow, 0)

    def _pages(self, topic: str, start: Start, cursor: str, partitions: Iterable[int], follow: bool, size: int) -> AsyncGenerator[Page, None]:
        request = v1.ReadRequest(topic=topic, start=start_position(start), cursor=cursor, partitions=partitions, max_records=size)
        return _reading.pages(self._nodes, request, follow)

    async def history(self, topic: str, key: Data, *, since: History | None = None) -> History:
        """Returns the records of a key in a keyed topic, since its last erasure. With `since`, only newer ones are read and added."""
        request = _reading.key_request(topic, encoded(key), only_latest=False)
        if since:
            _check_key(since, topic, key)
            request.cursor = since.cursor
        return await _reading.history(self._nodes, request, since.records if since and since.cursor else [])

    async def latest(self, topic: str, key: Data) -> History:
        """Like `history`, with only the newest record."""
        return await _reading.history(self._nodes, _reading.key_request(topic, encoded(key), only_latest=True), [])

    async def append(self, topic: str, key: Data, *values: Data | None, if_unchanged: History, headers: Headers | None = None) -> Written:
        """Writes all values to a key, or raises `KeyChanged` if it has a record that `if_unchanged` lacks.

        Returns the place of the last record.
        """
        _check_key(if_unchanged, topic, key)
        pairs = list(headers.items() if isinstance(headers, Mapping) else headers or ())
        records = [new_record(value, key, pairs) for value in values]
        tokens = self._append_tokens[topic]
        token = tokens.pop() if tokens else (await self._nodes.call(v1.InitWriterRequest(topic=topic))).token
        request = v1.WriteRequest(topic=topic, token=token, expected_offset=if_unchanged.next_offset, per_key=True)
        request.cursor = if_unchanged.version
        try:
            response = v1.WriteResponse.FromString(await self._nodes.call_for_bytes(request, fields=records))
        except KeyChanged:
            tokens.append(token)
            raise
        except NotFound:
            tokens.clear()
            raise
        tokens.append(response.token)
        return Written(response.partitions[-1], response.offsets[-1])

    async def erase(self, topic: str, key: Data) -> None:
        """Erases all records of a key in a keyed topic. Its history is then empty, and watchers get a tombstone.

        The replicas and the bucket remove the records in the background. Raises `KeyChanged` if the key keeps changing.
        """
        deadline = monotonic() + self._nodes.timeout
        while True:
            # With a condition, an attempt that a paused node delivers late erases no newer record.
            request = v1.EraseKeyRequest(topic=topic, key=encoded(key), expected_offset=(await self.latest(topic, key)).next_offset)
            try:
                await self._nodes.call(request)
                return
            except KeyChanged:
                if monotonic() > deadline:
                    raise

    async def watch(self, topic: str, keys: Iterable[Data], *, history: bool = False) -> AsyncGenerator[Record, None]:
        """Returns the newest record of each key, and then its newest whenever it changes. With `history`, returns every record."""
        if isinstance(keys, str | bytes):
            raise TypeError("keys takes a list of keys")
        requests = [_reading.key_request(topic, key, only_latest=not history) for key in dict.fromkeys(map(encoded, keys))]
        async with aclosing(_reading.watch(self._nodes, requests)) as changes:
            async for records in changes:
                for record in records:
                    yield record

    async def put(
        self, queue: str, body: Data, *, headers: Headers | None = None, key: str = "", priority: int = 0, delay: float = 0,
        virtual_host: str = "",
    ) -> None:
        """Puts a message into a queue once, and returns when it is durable. Concurrent calls share requests.

        `key` is for ordered queues.
        """
        await self._putter.put(*new_put(queue, body, headers, key, priority, delay, virtual_host))

    def worker(
        self, queue: str, *, concurrency: int = 1, attempts: int = 5, lease: float = 60, stop_on_signals: bool = False,
        virtual_host: str = "",
    ) -> Worker:
        """Returns a worker for a queue.

        - `attempts`: after this many failures, a message goes to the dead-letter queue, if there is one.
        - `lease`: the seconds after which the messages of a crashed worker return. A running one renews it.
        - `stop_on_signals`: whether SIGINT and SIGTERM call `Worker.stop`.
        """
        return Worker(WorkLoop(self._nodes, self._stop(stop_on_signals), queue, virtual_host, concurrency, attempts, lease))

    async def create_topic(
        self, name: str, *, partitions: int = 0, replication_factor: int = 0, config: Mapping[str, object] | None = None
    ) -> None:
        """Creates a topic, unless one with that name exists. 0 stands for the cluster's default."""
        configs = {name: str(value).lower() if isinstance(value, bool) else str(value) for name, value in (config or {}).items()}
        try:
            await self.call(v1.CreateTopicRequest(name=name, partitions=partitions, replication_factor=replication_factor, configs=configs))
        except AlreadyExists:
            pass

    async def call(self, request: Request, *, timeout: float | None = None) -> Any:
        """Makes the call that belongs to a request of `v1`, with the client's login, and returns its response.

        The request is repeated if its outcome is unknown. proto/highwater/v1 says for each call what that does.
        """
        return await self._nodes.call(request, timeout=timeout, attempt=_SLOW_ATTEMPT_SECONDS)

    def stream(self, request_type: type[Request]) -> grpc.aio.StreamStreamCall[Any, Any]:
        """Opens the stream that takes such requests, at one node and with the client's login. Nothing is repeated."""
        return self._nodes.stream(request_type)

    def _stop(self, on_signals: bool) -> Stop:
        return Stop(self._loop or asyncio.get_running_loop(), on_signals)


class Consumer:
    """A member of a group, for one loop. A record is finished when the loop asks for the next one.

    Finished records are committed every second, and when the loop ends. The record at which `break` or an exception leaves
    the loop is not finished, and comes again.
    """

    def __init__(self, member: Member, members: set[Member]) -> None:
        """@private"""
        self._member = member
        self._members = members

    def __aiter__(self) -> AsyncGenerator[Record, None]:
        self._member.takes_single_records = True
        return self._loop(self._member.records)

    def pages(self) -> AsyncGenerator[list[Record], None]:
        """Loops over pages instead of records. A page is finished as a whole, and must take less than the lease."""
        return self._loop(self._member.pages)

    def stop(self) -> None:
        """Ends the loop once its current record is finished. Can be called from any thread, or from a signal handler."""
        self._member.stop.set()

    async def _loop(self, hand_out: Callable[[], Iterator[T]]) -> AsyncGenerator[T, None]:
        with self._member.stop.listening():
            self._members.add(self._member)
            try:
                while await self._member.advance():
                    for item in hand_out():
                        yield item
            finally:
                await self._leave()

    async def _leave(self) -> None:
        await self._member.leave()
        self._members.discard(self._member)


class Transaction(_Writes):
    """The writes of a transaction. If one fails, the transaction is aborted."""

    def __init__(self, writer: Writer) -> None:
        """@private"""
        self._writer = writer


class Worker:
    """Passes the messages of a queue to a handler."""

    def __init__(self, work: WorkLoop) -> None:
        """@private"""
        self._work = work

    async def run(self, handler: Callable[[Message], Awaitable[object]]) -> None:
        """Runs until `stop`. A message is finished when the handler returns.

        If the handler raises, the message comes again after 1, 2, 4 and more seconds. `Reject` makes it a dead letter at once.
        """
        with self._work.stop.listening():
            await self._work.run(partial(self._work.run_task, handler))

    def stop(self) -> None:
        """Ends `run` once the running handlers have returned. Can be called from any thread, or from a signal handler."""
        self._work.stop.set()


def _check_key(history: History, topic: str, key: Data) -> None:
    if (history.topic, history.key) != (topic, encoded(key)):
        raise ValueError(f"the history is that of key {history.key!r} in '{history.topic}'")
