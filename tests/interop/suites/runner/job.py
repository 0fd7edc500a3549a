"""One process of a suite. A test that crashes or hangs affects only its own job."""

import contextlib
import enum
import os
import signal
import subprocess
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path


class Verdict(enum.StrEnum):
    """What became of a test. The values are the columns of the table of results."""

    PASSED = "passed"
    FAILED = "failed"
    SKIPPED = "skipped"
    LEFT_OUT = "left out"


# Not a dictionary, because two tests can have the same name.
Results = list[tuple[str, Verdict]]


@dataclass(frozen=True)
class Job:
    """A command that runs one test, or tests that depend on each other."""

    name: str
    command: Sequence[object]
    folder: Path
    environment: Mapping[str, str]
    # Finds the results in the command's output.
    parse: Callable[[str], Results]
    seconds_max: int = 180

    def run(self, log: Path) -> Results:
        """Runs the command. The job itself counts as a failed test if it reports nothing, or fails without naming a test."""
        succeeded = self._execute(log)
        results = self.parse(log.read_text(errors="replace"))
        if results and (succeeded or any(verdict is Verdict.FAILED for _, verdict in results)):
            return results
        return [(name, verdict) for name, verdict in results if name != self.name] + [(self.name, Verdict.FAILED)]

    def _execute(self, log: Path) -> bool:
        with log.open("a") as output:
            process = subprocess.Popen(
                [str(part) for part in self.command], cwd=self.folder, env={**os.environ, **self.environment},
                stdin=subprocess.DEVNULL, stdout=output, stderr=output, process_group=0,
            )
            try:
                process.wait(self.seconds_max)
            except subprocess.TimeoutExpired:
                output.write(f"\n{self.name} was killed after {self.seconds_max} seconds\n")
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            status = process.wait()
            output.write(f"\n{self.name} ended with status {status}\n")
            return status == 0
