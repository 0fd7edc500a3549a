"""Runs commands, waits for conditions, and fails with a reason."""

import subprocess
import threading
import time
import traceback
from collections.abc import Callable
from concurrent.futures import Future
from pathlib import Path
from typing import TypeVar

T = TypeVar("T")

POLL_SECONDS = 0.2
# Below the hook's timeout of 300 seconds, so that a hook that waits in vain fails its case.
COMMAND_SECONDS_MAX = 240

_crashes: list[str] = []


class Failure(Exception):
    """A case has failed. The text says why."""


def expect(condition: object, otherwise: str) -> None:
    if not condition:
        raise Failure(otherwise)


def expect_equal(actual: object, expected: object, what: str) -> None:
    expect(actual == expected, f"{what}: expected {expected!r}, but got {actual!r}")


def until(what: str, condition: Callable[[], T | None], seconds: float = 120) -> T:
    """Returns the first true result of the condition."""
    deadline = time.monotonic() + seconds
    while not (result := condition()):
        expect_no_crash()
        expect(time.monotonic() < deadline, f"waited {seconds} s until {what}")
        time.sleep(POLL_SECONDS)
    return result


def in_background(work: Callable[[], object]) -> None:
    """Starts a thread whose exception fails the current case."""

    def guarded() -> None:
        try:
            work()
        except Exception:
            _crashes.append(traceback.format_exc())

    threading.Thread(target=guarded, daemon=True).start()


def meanwhile(work: Callable[[], T]) -> Future[T]:
    """Like an executor, but a run that fails does not wait for the work."""
    future: Future[T] = Future()

    def complete() -> None:
        try:
            future.set_result(work())
        except Failure as failure:
            future.set_exception(failure)

    in_background(complete)
    return future


def expect_no_crash() -> None:
    expect(not _crashes, "in the background: " + "".join(_crashes[:1]))


def _run(command: tuple[str | Path, ...], stdin: str, succeeds: bool) -> subprocess.CompletedProcess[str]:
    shown = " ".join(map(str, command))
    try:
        done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=COMMAND_SECONDS_MAX)
    except subprocess.TimeoutExpired:
        raise Failure(f"still runs after {COMMAND_SECONDS_MAX} s: {shown}") from None
    expect(
        (done.returncode == 0) == succeeds, f"exit code {done.returncode}: {shown}\n{done.stdout[-3000:]}{done.stderr}"
    )
    return done


def output(*command: str | Path, stdin: str = "") -> str:
    """Returns the standard output of a command that must succeed."""
    return _run(command, stdin, succeeds=True).stdout


def refusal(*command: str | Path, stdin: str = "") -> str:
    """Returns all output of a command that must fail."""
    done = _run(command, stdin, succeeds=False)
    return done.stdout + done.stderr
