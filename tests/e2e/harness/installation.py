"""Installs other projects' tools outside the checkout."""

import fcntl
import hashlib
import os
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from .environment import CACHE
from .outcome import Unavailable
from .program import ERROR


def install(command: Sequence[object], folder: Path) -> str:
    """Runs a command that installs a tool. Returns its output."""
    try:
        done = subprocess.run([str(part) for part in command], cwd=folder, capture_output=True, text=True)
    except FileNotFoundError:
        raise Unavailable(f"{command[0]} is not installed") from None
    if done.returncode != 0:
        lines = (done.stdout + done.stderr).strip().splitlines() or ["it printed nothing"]
        reason = next((line for line in lines if ERROR.search(line)), lines[-1])
        raise Unavailable(f"{Path(str(command[0])).name} failed: {reason.strip()}")
    return done.stdout.strip()


def installed(name: str, files: Sequence[Path], commands: Callable[[Path], Iterable[Sequence[object]]]) -> Path:
    """Returns a folder in the cache with copies of the files, in which the commands have succeeded.

    Another name or a changed file leads to a new folder. After a failure, the next call runs all commands again.
    """
    folder = CACHE / (f"{name}-{digest(file.read_bytes() for file in files)}" if files else name)
    with locked(folder):
        if not (folder / "installed").exists():
            for file in files:
                shutil.copy(file, folder)
            for command in commands(folder):
                install(command, folder)
            (folder / "installed").touch()
    return folder


def python_with(*requirements: str | Path) -> Path:
    """Returns a Python that has these packages. A path is a file that lists packages."""
    contents = (each.read_bytes() if isinstance(each, Path) else each.encode() for each in requirements)
    arguments = [f"--requirement={each}" if isinstance(each, Path) else each for each in requirements]
    return installed(f"python-{digest(contents)}", [], lambda folder: [
        [sys.executable, "-m", "venv", folder],
        [folder / "bin/python", "-m", "pip", "install", "--quiet", *arguments],
    ]) / "bin/python"


def debian_program(name: str, *further_packages: str) -> str | None:
    """Returns the path of a program, if this machine has it. As root, first tries to install the package of that name."""
    def find() -> str | None:
        return shutil.which(name) or shutil.which(f"/usr/sbin/{name}")

    with locked(CACHE / "apt"):
        if not find() and os.geteuid() == 0:
            for arguments in [["update"], ["install", "-y", "--no-install-recommends", name, *further_packages]]:
                with suppress(Unavailable):
                    install(["apt-get", "-q", *arguments], CACHE)
        return find()


@contextmanager
def locked(folder: Path) -> Iterator[None]:
    """Creates a folder, and keeps other processes from installing there at the same time."""
    folder.mkdir(parents=True, exist_ok=True)
    with (folder / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def digest(contents: Iterable[bytes]) -> str:
    return hashlib.sha256(b"".join(contents)).hexdigest()[:12]
