"""The Python programs' side of the protocol in ../flow.py: reads numbers, and reports what happens to them."""

import asyncio
import os
import sys
from collections.abc import AsyncIterator, Callable


def report(event: str, number: str) -> None:
    """Reports an event with a single write, because several processes share the file. Workers redirect `sys.stdout`."""
    os.write(1, f"{event} {number}\n".encode())


def report_send(number: str, error: object) -> None:
    """Reports the outcome of a send. `error` is None after a success."""
    if error is None:
        report("sent", number)
    else:
        report("failed", f"{number} {error!r}")


def send_all(send: Callable[[str], object]) -> None:
    """Sends each number of the input once. Continues after an error, as a web application does."""
    for number in map(str.strip, sys.stdin):
        try:
            send(number)
        except Exception as error:
            report_send(number, error)
        else:
            report_send(number, None)


async def numbers() -> AsyncIterator[str]:
    """Yields the numbers of the input, without blocking the event loop."""
    while line := await asyncio.to_thread(sys.stdin.readline):
        yield line.strip()
