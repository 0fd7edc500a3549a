"""The work that flows through a framework: the numbers 0, 1, 2 and so on, and what the client programs report about them.

A sender reads one number a line from its standard input. All programs report on their standard output, one event a line:

  sent NUMBER             the framework has reported success
  failed NUMBER REASON    the framework has reported an error
  RECEIVER NUMBER         a task or a listener with this name has handled the number
"""

import re
import threading
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from harness import Failure, Program


class Flow:
    """Hands numbers to a sender at a steady rate, also while the scenario causes a fault."""

    def __init__(self, sender: Program, events: Path, numbers_per_second: int) -> None:
        self.next_number = 0
        self._sender = sender
        self._events = events
        self._interval_seconds = 1 / numbers_per_second
        self._is_paused = threading.Event()
        self._thread: threading.Thread | None = None

    def send_one(self) -> None:
        """Hands the next number to the sender. The flow must be paused."""
        # If the sender has ended, the next wait reports why.
        with suppress(Failure):
            self._sender.write_line(str(self.next_number))
        self.next_number += 1

    def resume(self) -> None:
        """Lets the numbers flow."""
        self._is_paused.clear()
        self._thread = threading.Thread(target=self._feed, daemon=True)
        self._thread.start()

    def pause(self) -> None:
        """Stops the flow. `next_number` does not change afterwards."""
        self._is_paused.set()
        if self._thread is not None:
            self._thread.join()

    def reported(self, event: str) -> set[int]:
        """Returns the numbers for which an event was reported."""
        return {int(number) for number in re.findall(rf"^{event} (\d+)\s", self._events.read_text(), re.MULTILINE)}

    def missing(self, event: str, numbers: Iterable[int]) -> str | None:
        """Describes the numbers for which an event was not reported, if there are any."""
        absent = sorted(set(numbers) - self.reported(event))
        return f"{event!r} is missing for {len(absent)} numbers from {absent[0]} to {absent[-1]}" if absent else None

    def failures(self, first: int = 0) -> list[str]:
        """Returns the reports of failed sends, from the number `first` on."""
        found = re.findall(r"^failed (\d+) (.*)\n", self._events.read_text(), re.MULTILINE)
        return [f"{number}: {reason}" for number, reason in found if int(number) >= first]

    def _feed(self) -> None:
        while not self._is_paused.wait(self._interval_seconds):
            self.send_one()
