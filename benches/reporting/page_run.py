"""The run behind docs/performance.md: what was measured where, and the tables that are finished."""

import json
import os
import platform
import re
import subprocess
import tempfile
import textwrap
from dataclasses import asdict, dataclass
from pathlib import Path

from .page import Refusal

PROSE_WIDTH_MAX = 120


@dataclass(frozen=True)
class Conditions:
    """What all tables of a run have in common."""

    commit: str
    machine: str
    rounds: int


@dataclass(frozen=True)
class Table:
    """A table's text, and how the machine's CPUs spent its time."""

    text: str
    date: str
    ticks: int
    stolen_ticks: int


class PageRun:
    """Saves each finished table in `file`, and continues from there if the conditions are the same."""

    def __init__(self, file: Path, conditions: Conditions) -> None:
        self._file = file
        self._conditions = conditions
        self._tables: dict[str, Table] = {}
        if file.exists() and (saved := json.loads(file.read_text()))["conditions"] == asdict(conditions):
            self._tables = {name: Table(**table) for name, table in saved["tables"].items()}

    def texts(self) -> dict[str, str]:
        return {name: table.text for name, table in self._tables.items()}

    def add(self, name: str, table: Table) -> None:
        """Ignores a table that was skipped, which has a reason instead of rows."""
        if "| --- |" not in table.text:
            return
        self._tables[name] = table
        saved = {"conditions": asdict(self._conditions), "tables": {name: asdict(table) for name, table in self._tables.items()}}
        self._file.parent.mkdir(parents=True, exist_ok=True)
        # An interrupted write must not destroy the earlier tables.
        draft = self._file.with_suffix(".new")
        draft.write_text(json.dumps(saved, indent=2))
        draft.replace(self._file)

    def description(self, other_systems: str) -> str:
        tables, conditions = self._tables.values(), self._conditions
        dates = " and ".join(sorted({table.date for table in tables}))
        stolen = sum(table.stolen_ticks for table in tables) / max(sum(table.ticks for table in tables), 1)
        text = (
            f"Unless they name another command, the tables are from one run on {dates}, "
            f"with a `release` build of commit {conditions.commit}, beside "
            f"{other_systems}. Rounds: {conditions.rounds}. Machine: {conditions.machine}. "
            f"The machine's host gave {stolen:.1%} of the CPU time to other guests."
        )
        return textwrap.fill(text, PROSE_WIDTH_MAX, break_on_hyphens=False)


def clean_commit(checkout: Path) -> str:
    """Returns the commit that is checked out. With changes on top, nobody could repeat the run."""
    if changes := output_of("git", "-C", checkout, "status", "--porcelain"):
        raise Refusal(f"commit or remove these changes first:\n{changes}")
    return output_of("git", "-C", checkout, "rev-parse", "--short=8", "HEAD")


def this_machine() -> str:
    # Linux names no model on arm64.
    model = re.search(r"^model name\s*: (.+)$", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    gibibytes = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / (1 << 30)
    file_system = output_of("df", "--output=fstype", tempfile.gettempdir()).split()[-1]
    return (
        f"{len(os.sched_getaffinity(0))} CPUs ({model[1] if model else platform.machine()}), {gibibytes:.0f} GiB of memory, "
        f"{file_system}, Linux {platform.release().partition('-')[0]}"
    )


def output_of(*command: str | Path) -> str:
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout.rstrip()
