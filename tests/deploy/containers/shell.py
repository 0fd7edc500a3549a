"""Runs a command to its end."""

import shlex
import subprocess
from pathlib import Path

from harness import PATIENCE_SECONDS, Failure, inherited_environment


def run(*command: object, stdin: str = "", folder: Path | None = None) -> str:
    """Returns what the command prints. If it fails, the `Failure` has all of its output."""
    words = [str(word) for word in command]
    done = subprocess.run(
        words, input=stdin, cwd=folder, env=inherited_environment(), capture_output=True, text=True, timeout=PATIENCE_SECONDS,
    )
    if done.returncode != 0:
        raise Failure(f"status {done.returncode}: {done.stdout}{done.stderr}\nfrom: {shlex.join(words)}")
    return done.stdout
