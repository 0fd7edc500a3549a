"""The blocking client. It runs the client for asyncio on a thread of its own, so each rule exists once."""

import asyncio
import atexit
import os
import threading
from collections.abc import AsyncGenerator, Callable, Coroutine, Generator, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from contextvars import Context
from functools import wraps
from typing import Any, Concatenate, ParamSpec, Self, TypeVar, TypeVarTuple

from . import aio
from ._errors import Closed
from ._member import BACKLOG_PAGE_RECORDS
from ._puts import new_put
from ._records import Data, Headers, Message, Record, Start, new_record
from ._writer import Writer

P = ParamSpec("P")
T = TypeVar("T")
Ts = TypeVarTuple("Ts")
W = TypeVar("W")


class _Loop(asyncio.SelectorEventLoop):
    def call_soon_threadsafe(self, callback: Callable[[*Ts], object], *args: *Ts, context: Context | None = None) -> asyncio.Handle:
        """gRPC can report the end of a cancelled call after this loop has closed. An error would land in another client's loop."""
        try:
            return super().call_soon_threadsafe(callback, *args, context=context)
        except RuntimeError:
            if not self.is_closed():
                raise
            return asyncio.Handle(callback, args, self, context)


class _Thread:
    def __init__(self) -> None:
        self._loop = _Loop()
        self._process = os.getpid()
        self._is_closed = False
        # No work may arrive after the loop's last task. A signal handler can close the client while its thread has this.
        self._submitting = threading.RLock()
        self._thread = threading.Thread(target=self._run, name="highwater-client", daemon=True)
        self._thread.start()

    def _run(self) -> None:
        self._loop.run_forever()
        self._loop.close()

    def is_usable(self) -> bool:
        return not self._is_closed and os.getpid() == self._process

    def may_wait(self) -> bool:
        return os.getpid() == self._process and threading.current_thread() is not self._thread

    def run(self, work: Coroutine[Any, Any, T]) -> T:
        if not self.may_wait():
            work.close()
            raise RuntimeError("a client works neither in its own on_error nor in a child process: connect only after the fork")
        with self._submitting:
            if self._is_closed:
                work.close()
                raise Closed("the client is closed")
            future = asyncio.run_coroutine_threadsafe(work, self._loop)
        try:
            return future.result()
        finally:
            future.cancel()  # After Ctrl-C.

    def offer(self, writer: Writer, topic: str, record: bytes) -> bool:
        """Returns whether the writer has taken the record without a switch of threads."""
        return os.getpid() == self._process and writer.offer(topic, record, self._loop)

    def iterate(self, items: AsyncGenerator[T, None]) -> Generator[T, None, None]:
        end = object()
        try:
            while (item := self.run(_awaited(anext, items, end))) is not end:
                yield item
        finally:
            # After Ctrl-C, the generator still runs, and its cancellation ends it.
            with suppress(Closed, RuntimeError):
                self.run(_awaited(items.aclose))

    def close(self) -> None:
        async def finish() -> None:
            # The calls of other threads fail by themselves now that the client is closed, and must get their errors.
            while others := asyncio.all_tasks() - {asyncio.current_task()}:
                await asyncio.wait(others)
            # A task that has just ended passes its result on in the next round.
            self._loop.call_soon(self._loop.stop)

        with self._submitting:
            if not self._is_closed:
                self._is_closed = True
                asyncio.run_coroutine_threadsafe(finish(), self._loop)


async def _awaited(start: Callable[..., Any], *arguments: Any) -> Any:
    """Starts the work only on the loop. If a closed client refused work that had been started, Python would warn of it."""
    return await start(*arguments)


def _blocking(method: Callable[Concatenate[Any, P], Coroutine[Any, Any, T]]) -> Callable[Concatenate[_Wrapper, P], T]:
    @wraps(method)
    def call(self: _Wrapper, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return self._thread.run(method(self._inner, *args, **kwargs))

    return call


def _iterating(method: Callable[Concatenate[Any, P], AsyncGenerator[T, None]]) -> Callable[Concatenate[_Wrapper, P], Iterator[T]]:
    @wraps(method, assigned=("__name__", "__doc__"))
    def call(self: _Wrapper, /, *args: P.args, **kwargs: P.kwargs) -> Iterator[T]:
        return self._thread.iterate(method(self._inner, *args, **kwargs))

    return call


def _wrapping(method: Callable[Concatenate[Any, P], Any], wrapper: Callable[[_Thread, Any], W]) -> Callable[Concatenate[_Wrapper, P], W]:
    @wraps(method)
    def call(self: _Wrapper, /, *args: P.args, **kwargs: P.kwargs) -> W:
        return wrapper(self._thread, method(self._inner, *args, **kwargs))

    return call


class _Wrapper:
    def __init__(self, thread: _Thread, inner: Any) -> None:
        """@private"""
        self._thread = thread
        self._inner = inner


class Consumer(_Wrapper):
    __doc__ = aio.Consumer.__doc__
    _inner: aio.Consumer

    def __iter__(self) -> Iterator[Record]:
        self._inner._member.takes_single_records = True
        return self._loop(self._inner._member.records)

    def pages(self) -> Iterator[list[Record]]:
        """Loops over pages instead of records. A page is finished as a whole, and must take less than the lease."""
        return self._loop(self._inner._member.pages)

    def stop(self) -> None:
        """Ends the loop once its current record is finished. Can be called from any thread, or from a signal handler."""
        self._inner.stop()

    def _loop(self, hand_out: Callable[[], Iterator[T]]) -> Iterator[T]:
        member = self._inner._member
        with member.stop.listening():
            self._inner._members.add(member)
            try:
                while not member.stop.is_set and self._thread.run(member.advance()):
                    yield from hand_out()
            finally:
                if self._thread.is_usable():
                    self._thread.run(self._inner._leave())


class Worker(_Wrapper):
    __doc__ = aio.Worker.__doc__
    _inner: aio.Worker

    def run(self, handler: Callable[[Message], object]) -> None:
        """Runs until `stop`. The handler runs on the worker's own threads, and a message is finished when it returns.

        If the handler raises, the message comes again after 1, 2, 4 and more seconds. `Reject` makes it a dead letter at once.
        """
        work = self._inner._work
        with work.stop.listening(), ThreadPoolExecutor(work.concurrency, "highwater-worker") as threads:
            self._thread.run(work.run(lambda first: asyncio.wrap_future(threads.submit(work.run_thread, handler, first))))

    def stop(self) -> None:
        """Ends `run` once the running handlers have returned. Can be called from any thread, or from a signal handler."""
        self._inner.stop()


class _Writes(_Wrapper):
    write = _blocking(aio.Transaction.write)
    flush = _blocking(aio.Transaction.flush)

    def send(
        self, topic: str, value: Data | None, *, key: Data | None = None, headers: Headers | None = None,
        partition: int | None = None, timestamp_ms: int | None = None,
    ) -> None:
        """Like `write`, but waits only while 32 MiB of records are not stored yet.

        If the record cannot be stored, a later `send`, `flush` or the end of the client raises its error.
        """
        record = new_record(value, key, headers, partition, timestamp_ms)
        if not self._thread.offer(self._inner._writer, topic, record):
            self._thread.run(self._inner._send(topic, record))


class Transaction(_Writes):
    __doc__ = aio.Transaction.__doc__


class Client(_Writes):
    """A connection to a cluster, which all threads can share. Get one from `connect`."""

    _inner: aio.Client

    consume = _wrapping(aio.Client.consume, Consumer)
    read_pages = _iterating(aio.Client.read_pages)
    history = _blocking(aio.Client.history)
    latest = _blocking(aio.Client.latest)
    append = _blocking(aio.Client.append)
    erase = _blocking(aio.Client.erase)
    watch = _iterating(aio.Client.watch)
    worker = _wrapping(aio.Client.worker, Worker)
    create_topic = _blocking(aio.Client.create_topic)
    call = _blocking(aio.Client.call)

    def read(
        self, topic: str, *, start: Start = "earliest", cursor: str = "", partitions: Iterable[int] = (), follow: bool = False
    ) -> Iterator[Record]:
        """Returns the records of a topic without a group: up to its end, or with `follow` for ever."""
        pages = self._thread.iterate(self._inner._pages(topic, start, cursor, partitions, follow, BACKLOG_PAGE_RECORDS))
        return (record for page in pages for record in page.records)

    def put(
        self, queue: str, body: Data, *, headers: Headers | None = None, key: str = "", priority: int = 0, delay: float = 0,
        virtual_host: str = "",
    ) -> None:
        """Puts a message into a queue once, and returns when it is durable. Concurrent calls share requests.

        `key` is for ordered queues.
        """
        putter = self._inner._putter
        begin = putter.put_blocking if self._thread.may_wait() else putter.put
        if rest := begin(*new_put(queue, body, headers, key, priority, delay, virtual_host)):
            self._thread.run(rest)

    @contextmanager
    def transaction(self, transactional_id: str, *, consumer: Consumer | None = None, timeout: float = 60) -> Iterator[Transaction]:
        """A block whose writes all take effect at its end, or none if it raises.

        With `consumer`, the transaction also commits the records that its loop has handed out. After an abort, they come
        again. A process keeps its `transactional_id` across restarts, and its earlier process then gets `Fenced`.
        """
        block = self._inner.transaction(transactional_id, consumer=consumer._inner if consumer else None, timeout=timeout)
        inner = self._thread.run(block.__aenter__())
        try:
            yield Transaction(self._thread, inner)
        except BaseException:
            # Not the error itself, because KeyboardInterrupt or SystemExit would end the thread's event loop.
            self._thread.run(block.__aexit__(Exception, Exception(), None))
            raise
        self._thread.run(block.__aexit__(None, None, None))

    def close(self) -> None:
        """Leaves the groups, waits for the records of `send`, and closes the connections. Also runs when the program ends."""
        atexit.unregister(self.close)
        if self._thread.is_usable():
            try:
                self._thread.run(self._inner.close())
            finally:
                self._thread.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def _connecting(prepare: Callable[P, aio.Client]) -> Callable[P, Client]:
    @wraps(prepare)
    def connect(*args: P.args, **kwargs: P.kwargs) -> Client:
        inner, thread = prepare(*args, **kwargs), _Thread()
        try:
            client = Client(thread, thread.run(inner.__aenter__()))
        except BaseException:
            thread.close()
            raise
        atexit.register(client.close)
        return client

    return connect


connect = _connecting(aio.connect)
