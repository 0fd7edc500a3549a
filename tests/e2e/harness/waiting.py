"""The one way to wait for a condition."""

import time
import urllib.request
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from http.client import HTTPException
from typing import Protocol, TypeVar

from .outcome import Failure

# Only a test that fails waits this long, so the limit is generous enough for a debug build on a busy machine.
PATIENCE_SECONDS = 180
# The programs listen on this machine, so a proxy for the Internet does not apply.
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))

T = TypeVar("T")


@dataclass(frozen=True)
class NotYet:
    """A false result of a condition that says what is missing."""

    reason: str

    def __bool__(self) -> bool:
        return False


class Watched(Protocol):
    def check(self) -> None:
        """Fails if a program has ended by itself."""


def wait_for(
    what: str, condition: Callable[[], T | NotYet | None], seconds: float = PATIENCE_SECONDS, *,
    watching: Watched | None = None, poll_seconds: float = 0.05,
) -> T:
    """Returns the first true result of the condition. Fails at the deadline, or as soon as a watched program has ended."""
    deadline = time.monotonic() + seconds
    while True:
        result = condition()
        if watching:
            watching.check()
        if result and not isinstance(result, NotYet):
            return result
        if time.monotonic() > deadline:
            reason = f": {result.reason}" if isinstance(result, NotYet) else ""
            raise Failure(f"waited {seconds} s until {what}{reason}")
        time.sleep(poll_seconds)


def wait_for_none(
    what: str, missing: Callable[[], str | None], seconds: float = PATIENCE_SECONDS, *,
    watching: Watched, poll_seconds: float, tolerating: tuple[type[Exception], ...] = (),
) -> None:
    """Waits until `missing` returns None. Until then, it says what is missing, or raises a tolerated exception."""
    def is_done() -> bool | NotYet:
        try:
            return True if (reason := missing()) is None else NotYet(reason)
        except tolerating as error:
            return NotYet(str(error))

    wait_for(what, is_done, seconds, watching=watching, poll_seconds=poll_seconds)


def page(port: int, path: str) -> str | None:
    """Returns a page of a server on 127.0.0.1, or None if the server is down or answers with an error."""
    with suppress(OSError, HTTPException), HTTP.open(f"http://127.0.0.1:{port}/{path}", timeout=10) as response:
        return str(response.read().decode())
    return None
