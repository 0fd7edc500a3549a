"""How a run reports a failure, and a part that it leaves out."""

import os
import shutil
import signal
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

TAIL_LINES, TAIL_COLUMNS = 12, 240


class Failure(Exception):
    """Something did not work as it should. The message says what."""


class Unavailable(Exception):
    """A tool cannot be installed on this machine."""


def skipped(what: object, why: object) -> str:
    """Returns the line to print for a part that cannot run. All tests use this form, so that one search finds them."""
    return " ".join(f"skipped: {what}: {why}".split())


def log_tails(folder: Path) -> str:
    """Returns the last lines of each log below a folder, without the indented lines of stack traces."""
    tails: list[str] = []
    for parent, folders, files in os.walk(folder):
        # In the data directories of Highwater and Kafka, the files named *.log hold records.
        if {"identity", "meta.properties"}.intersection(files):
            folders.clear()
            continue
        for log in (Path(parent, name) for name in sorted(files) if name.endswith(".log")):
            lines = [line for line in log.read_text(errors="replace").splitlines() if line[:1].strip()]
            tails += (f"{log.relative_to(folder)}| {line[:TAIL_COLUMNS]}" for line in lines[-TAIL_LINES:])
    return "\n".join(tails)


@contextmanager
def workspace(name: str) -> Iterator[Path]:
    """Gives a script a temporary folder. After an error, prints the ends of the logs in it, and keeps it.

    A `Failure` or `Unavailable` ends the script with status 1. A signal unwinds the stack, so that the programs are stopped.
    """
    for number in [signal.SIGTERM, signal.SIGHUP]:
        signal.signal(number, lambda received, _: sys.exit(128 + received))
    folder = Path(tempfile.mkdtemp(prefix=f"highwater-{name}-"))
    try:
        yield folder
    except Exception as error:
        print(f"{log_tails(folder)}\nThe output of all programs is in {folder}.", file=sys.stderr)
        if isinstance(error, Failure | Unavailable):
            sys.exit(f"FAILED: {error}")
        raise
    shutil.rmtree(folder)
