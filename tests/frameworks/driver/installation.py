"""Installs the pinned frameworks outside the checkout, and returns the commands that run programs with them."""

from __future__ import annotations

import hashlib
import os
import shutil
import sys
from collections.abc import Callable, Sequence
from pathlib import Path

from tool_runs.program import install

CLIENTS = Path(__file__).resolve().parents[1] / "clients"
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "highwater/frameworks"


def python(*arguments: object) -> list[object]:
    """Returns the command for a Python that has the packages of requirements.txt."""
    folder = installed("python", ["requirements.txt"], lambda folder: [
        [sys.executable, "-m", "venv", folder],
        [folder / "bin/python", "-m", "pip", "install", "--quiet", "--requirement", "requirements.txt"],
    ])
    return [folder / "bin/python", *arguments]


def node(script: str) -> list[object]:
    """Returns the command for a script that needs the packages of package.json."""
    folder = installed("node", ["package.json", script], lambda _: [["npm", "install", "--ignore-scripts", "--no-audit"]])
    return ["node", folder / script]


def java(main_class: str) -> list[object]:
    """Compiles a class that needs the jars of pom.xml, and returns its command. Every warning of the compiler is an error."""
    source = f"{main_class}.java"
    folder = installed("java", ["pom.xml", source], lambda _: [
        ["mvn", "--quiet", "--batch-mode", "dependency:copy-dependencies", "-DoutputDirectory=lib"],
        ["javac", "-Xlint:all", "-Werror", "-proc:none", "-cp", "lib/*", source],
    ])
    # The JVM starts with less CPU time without its optimizing compiler.
    return ["java", "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", f"{folder}:{folder}/lib/*", main_class]


def installed(kind: str, files: Sequence[str], commands: Callable[[Path], Sequence[Sequence[object]]]) -> Path:
    """Returns a folder with copies of the files, in which the commands have succeeded. A changed file leads to a new folder."""
    digest = hashlib.sha256(b"".join((CLIENTS / name).read_bytes() for name in files)).hexdigest()
    folder = CACHE / f"{kind}-{digest[:12]}"
    if not (folder / "installed").exists():
        folder.mkdir(parents=True, exist_ok=True)
        for name in files:
            shutil.copy(CLIENTS / name, folder)
        for command in commands(folder):
            install(command, folder)
        (folder / "installed").touch()
    return folder
