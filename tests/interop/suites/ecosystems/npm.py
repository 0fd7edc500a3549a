"""Installs JavaScript packages."""

from __future__ import annotations


def add(*packages: str) -> list[str]:
    """Returns the command that installs packages in `node_modules` of its working directory, without running their scripts."""
    return ["npm", "install", "--prefix=.", "--ignore-scripts", "--no-audit", "--save-exact", *packages]
