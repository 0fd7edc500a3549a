"""Builds and starts the drivers, and reads what they have printed."""

import itertools
import os
import shutil
import signal
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import cache
from pathlib import Path

from harness import ROOT, Cluster, Failure, NotYet, Program, install, python_with, wait_for
from harness.environment import TARGET
from harness.installation import locked

DRIVERS = Path(__file__).resolve().parent / "drivers"
PYTHON_PACKAGE = ROOT / "clients/python"


def python() -> list[object]:
    """Returns a Python that imports the package from the checkout."""
    return ["env", f"PYTHONPATH={PYTHON_PACKAGE / 'src'}", python_with(PYTHON_PACKAGE / "requirements-dev.txt")]


def built_by(script: Path) -> list[object]:
    """The script builds a driver in the given folder, and prints its command, with one word on each line."""
    with locked(folder := TARGET.absolute() / "drivers" / script.parent.name):
        return [*install([script, folder], ROOT).splitlines()]


# The tool that each driver needs, and the function that builds it and returns its command.
_BUILDS: dict[str, tuple[str, Callable[[], list[object]]]] = {
    "python": ("python3", lambda: [*python(), DRIVERS / "blocking_driver.py"]),
    "asyncio": ("python3", lambda: [*python(), DRIVERS / "asyncio_driver.py"]),
    "go": ("go", lambda: built_by(DRIVERS / "go/build")),
    "typescript": ("npm", lambda: built_by(DRIVERS / "typescript/build")),
    "rust": ("cargo", lambda: built_by(DRIVERS / "rust/build")),
}
CLIENTS = os.environ.get("HIGHWATER_CLIENTS", ",".join(_BUILDS)).split(",")
_numbers = itertools.count(1)


def missing_tool(client: str) -> str | None:
    tool = _BUILDS[client][0]
    return None if shutil.which(tool) else tool


@cache
def command_of(client: str) -> list[object]:
    return _BUILDS[client][1]()


class Driver:
    """A running driver. Unless `environment` says otherwise, it knows only the address of node 1."""

    def __init__(self, cluster: Cluster, client: str, *arguments: object, environment: Mapping[str, object] = {}) -> None:
        name = f"{client}-{arguments[0]}-{next(_numbers)}"
        self._cluster = cluster
        # Not among the cluster's clients, because some scenarios expect it to end by itself.
        self._program = Program(
            name, [*command_of(client), *arguments], cluster.folder,
            environment=environment or {"HIGHWATER_SERVER": cluster.address("grpc")}, output=cluster.folder / f"{name}.out",
        )

    def feed(self, lines: Iterable[Sequence[object]]) -> None:
        for line in lines:
            self._program.write_line(" ".join(map(str, line)))

    def lines(self, kind: str) -> list[tuple[str, ...]]:
        """Returns the other words of the complete lines that start with `kind`."""
        return [tuple(words[1:]) for words in map(str.split, self._program.printed().split("\n")[:-1]) if words[:1] == [kind]]

    def wait_for(self, kind: str, count: int = 1) -> None:
        def has_printed() -> bool | NotYet:
            return (found := len(self.lines(kind))) >= count or NotYet(f"it has printed {found}, and the errors {self.lines('error')}")

        wait_for(f"{self._program.name} prints '{kind}' {count} times", has_printed, watching=self._cluster, poll_seconds=0.02)

    def log(self) -> str:
        return self._program.log.read_text()

    def finish(self) -> Driver:
        """Ends the input, and waits for a successful end."""
        self._program.finish()
        return self

    @contextmanager
    def paused(self) -> Iterator[None]:
        os.kill(self._program.pid, signal.SIGSTOP)
        try:
            yield
        finally:
            os.kill(self._program.pid, signal.SIGCONT)

    def signal_to_stop(self) -> None:
        os.kill(self._program.pid, signal.SIGTERM)

    def terminate(self) -> Driver:
        self.signal_to_stop()
        return self.finish()

    def error(self) -> tuple[str, str]:
        """Waits until the driver has failed, and returns the kind and the message of its error."""
        try:
            self.finish()
        except Failure:
            if errors := self.lines("error"):
                return errors[0][0], " ".join(errors[0][1:])
            raise
        raise Failure(f"{self._program.name} has ended without an error")

    def kill(self) -> None:
        self._program.kill()
