"""Ends the loop of a consumer or a worker, from any thread or from a signal."""

import asyncio
import signal
import threading
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager, suppress
from typing import Any, TypeVar

T = TypeVar("T")


class Stop:
    def __init__(self, loop: asyncio.AbstractEventLoop, on_signals: bool) -> None:
        self.is_set = False
        self._loop = loop
        self._on_signals = on_signals
        self._event = asyncio.Event()

    def set(self) -> None:
        self.is_set = True
        self.call_soon(self._event.set)

    def call_soon(self, callback: Callable[[], object]) -> None:
        """Runs a function on the event loop, from any thread."""
        with suppress(RuntimeError):  # The loop is closed.
            self._loop.call_soon_threadsafe(callback)

    async def unless_set(self, work: Coroutine[Any, Any, T], grace_seconds: float) -> T | None:
        """Cancels the work if it is still running some time after the stop."""
        working, stopping = asyncio.ensure_future(work), asyncio.ensure_future(self._event.wait())
        try:
            await asyncio.wait([working, stopping], return_when=asyncio.FIRST_COMPLETED)
            if not working.done():
                await asyncio.wait([working], timeout=grace_seconds)
            return working.result() if working.done() else None
        finally:
            working.cancel()
            stopping.cancel()

    @contextmanager
    def listening(self) -> Iterator[None]:
        """Lets the first SIGINT or SIGTERM stop all loops that have asked for it. A second one has its usual effect."""
        if not self._on_signals:
            yield
            return
        if threading.current_thread() is not threading.main_thread():
            raise ValueError("stop_on_signals works only in the main thread: call stop() from there")
        _listeners.add(self)
        for number in signal.SIGINT, signal.SIGTERM:
            _earlier_handlers.setdefault(number, signal.signal(number, _on_signal))
        try:
            yield
        finally:
            _listeners.discard(self)
            if not _listeners and threading.current_thread() is threading.main_thread():
                _restore_handlers()


_listeners: set[Stop] = set()
_earlier_handlers: dict[int, Any] = {}


def _on_signal(*_: object) -> None:
    _restore_handlers()
    for stop in list(_listeners):
        stop.set()


def _restore_handlers() -> None:
    while _earlier_handlers:
        number, handler = _earlier_handlers.popitem()
        signal.signal(number, signal.SIG_DFL if handler is None else handler)
