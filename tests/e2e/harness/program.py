"""Programs that a test starts: each has a log, and can be killed and started again."""

import os
import re
import signal
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Self

from .environment import inherited_environment
from .outcome import Failure
from .waiting import PATIENCE_SECONDS

STOP_SECONDS = 20
ERROR = re.compile(r"\bERROR\b|[Ee]rror:|Exception\b")


class Program:
    """A running program. It prints to the log NAME.log in its working folder, or its standard output to `output`.

    A program that `forks` gets a process group, so that `kill` also ends its children.
    """

    def __init__(
        self, name: str, command: Sequence[object], folder: Path, *,
        environment: Mapping[str, object] = {}, output: Path | None = None, forks: bool = False,
    ) -> None:
        self.name = name
        self.log = folder / f"{name}.log"
        self.output = output or self.log
        self._command = [str(part) for part in command]
        self._folder = folder
        self._environment = inherited_environment() | {name: str(value) for name, value in environment.items()}
        self._forks = forks
        self.start()

    @property
    def pid(self) -> int:
        return self._process.pid

    def start(self) -> None:
        """Starts the program, also after it has ended."""
        with self.log.open("ab") as log, self.output.open("ab") as output:
            self._printed_before_bytes = output.tell()
            self._process = subprocess.Popen(
                self._command, stdin=subprocess.PIPE, stdout=output, stderr=log, cwd=self._folder, env=self._environment,
                text=True, bufsize=1, start_new_session=self._forks,
            )
        self._is_ending = False

    def printed(self) -> str:
        """Returns the output since the last start."""
        return self.output.read_bytes()[self._printed_before_bytes :].decode(errors="replace")

    def write_line(self, line: str) -> None:
        assert self._process.stdin is not None
        try:
            self._process.stdin.write(f"{line}\n")
        except BrokenPipeError:
            raise Failure(f"{self.name} has stopped reading its input: {self._last_error()}") from None

    def end_input(self) -> None:
        assert self._process.stdin is not None
        with suppress(BrokenPipeError):
            self._process.stdin.close()

    def finish(self) -> str:
        """Ends the program's input, and waits until the program has ended without an error. Returns what it has printed."""
        self._is_ending = True
        self.end_input()
        try:
            status = self._process.wait(PATIENCE_SECONDS)
        except subprocess.TimeoutExpired:
            raise Failure(f"{self.name} does not end: {self._last_error()}") from None
        if status != 0:
            raise Failure(f"{self.name} ended with status {status}: {self._last_error()}")
        return self.printed()

    def stop(self) -> None:
        """Lets the program shut down."""
        self._process.terminate()
        with suppress(subprocess.TimeoutExpired):
            self._process.wait(STOP_SECONDS)
        self.kill()

    def kill(self) -> None:
        """Kills the program, like a crash. Does nothing if it has ended."""
        self._is_ending = True
        self._process.kill()
        # A program that has succeeded leaves no children behind, and its id may have been reused since.
        if self._process.wait() != 0 and self._forks:
            with suppress(ProcessLookupError):
                os.killpg(self.pid, signal.SIGKILL)
        self.end_input()

    def check(self) -> None:
        """Fails if the program has ended by itself."""
        status = self._process.poll()
        if status is not None and not self._is_ending:
            raise Failure(f"{self.name} ended by itself, with status {status}: {self._last_error()}")

    def _last_error(self) -> str:
        """Returns the last line of the log that reports an error, or else the last line."""
        lines = [line for line in self.log.read_text(errors="replace").splitlines() if line.strip()]
        return ([line for line in lines if ERROR.search(line)] or lines or ["it printed nothing"])[-1].strip()


class Programs:
    """Programs that share a folder, are watched together, and are killed at the end of a `with` block."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._started: list[Program] = []

    def start(
        self, name: str, command: Sequence[object], *,
        environment: Mapping[str, object] = {}, output: Path | None = None, forks: bool = False,
    ) -> Program:
        self._started.append(Program(name, command, self.folder, environment=environment, output=output, forks=forks))
        return self._started[-1]

    def check(self) -> None:
        for program in self._started:
            program.check()

    def kill(self) -> None:
        while self._started:
            self._started.pop().kill()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()
