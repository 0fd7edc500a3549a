"""Follows the chart's README as a user would: edits values.yaml, and types the commands."""

import re
from pathlib import Path

from runner.checkout import CHART
from runner.checks import expect, output, refusal

VALUES = Path("values.yaml")


def sections() -> dict[str, list[tuple[str, str]]]:
    """Returns the language and the text of each code block, by heading."""
    parts = re.split(r"^## (.*)\n", (CHART / "README.md").read_text(), flags=re.M)
    blocks = re.compile(r"^```(\w+)\n(.*?)^```", re.M | re.S)
    return {heading: blocks.findall(text) for heading, text in zip(parts[1::2], parts[2::2])}


def follow(heading: str) -> str:
    """Plays a section in the current folder, and returns what its commands print."""
    printed = ""
    for language, text in sections()[heading]:
        if language == "yaml":
            edit_values(text)
        elif not text.startswith("docker "):
            printed += shell(text)
    return printed


def command(heading: str, start: str) -> str:
    """Returns one line of a section."""
    lines = [line for _, text in sections()[heading] for line in text.splitlines() if line.startswith(start)]
    expect(lines, f"the section {heading} has no command {start}")
    return lines[0]


def upgrade_command() -> str:
    return command("Upgrade", "helm upgrade")


def shell(commands: str) -> str:
    return output("bash", "-e", "-o", "pipefail", "-c", commands)


def refused(commands: str) -> str:
    return refusal("bash", "-e", "-o", "pipefail", "-c", commands)


def edit_values(text: str) -> None:
    """Adds top-level values to values.yaml, or replaces them."""
    both = (VALUES.read_text() if VALUES.exists() else "") + text
    values = {match[1]: match[0] for match in re.finditer(r"^(\w+):.*\n(?: .*\n)*", both, re.M)}
    VALUES.write_text("".join(values.values()))
