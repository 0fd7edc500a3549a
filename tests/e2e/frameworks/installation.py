"""Installs the pinned frameworks outside the checkout, and returns the commands that run programs with them."""

from __future__ import annotations

from pathlib import Path

from harness import installed, python_with

CLIENTS = Path(__file__).resolve().parent / "clients"


def python(*arguments: object) -> list[object]:
    """Returns the command for a Python that has the packages of requirements.txt."""
    return [python_with(CLIENTS / "requirements.txt"), *arguments]


def node(script: str) -> list[object]:
    """Returns the command for a script that needs the packages of package.json."""
    folder = installed("frameworks/node", [CLIENTS / "package.json", CLIENTS / script], lambda _: [
        ["npm", "install", "--ignore-scripts", "--no-audit"],
    ])
    return ["node", folder / script]


def java(main_class: str) -> list[object]:
    """Compiles a class that needs the jars of pom.xml, and returns its command. Every warning of the compiler is an error."""
    source = f"{main_class}.java"
    folder = installed("frameworks/java", [CLIENTS / "pom.xml", CLIENTS / source], lambda _: [
        ["mvn", "--quiet", "--batch-mode", "dependency:copy-dependencies", "-DoutputDirectory=lib"],
        ["javac", "-Xlint:all", "-Werror", "-proc:none", "-cp", "lib/*", source],
    ])
    # The JVM starts with less CPU time without its optimizing compiler.
    return ["java", "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", f"{folder}:{folder}/lib/*", main_class]
