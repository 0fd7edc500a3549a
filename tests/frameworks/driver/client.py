"""A client program and the processes that it forks, such as the pool of a Celery worker."""

from __future__ import annotations

import contextlib
import os
import signal
from collections.abc import Mapping, Sequence
from pathlib import Path

from tool_runs.program import Program


class Client(Program):
    """A program in a process group of its own."""

    def __init__(
        self, name: str, command: Sequence[object], folder: Path, environment: Mapping[str, str], output: Path | None = None
    ) -> None:
        super().__init__(name, ["setsid", *command], folder, environment, output)

    def send(self, line: str) -> None:
        """Gives the program a line. If the program has ended, `check` reports why."""
        assert self._process.stdin is not None
        with contextlib.suppress(BrokenPipeError):
            self._process.stdin.write(f"{line}\n")

    def kill(self) -> None:
        """Kills all processes of the group."""
        super().kill()
        # A program that has succeeded leaves no processes behind, and its id may have been reused since.
        if self._process.returncode != 0:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self._process.pid, signal.SIGKILL)
