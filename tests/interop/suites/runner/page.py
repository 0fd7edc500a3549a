"""Writes the results of a suite into the two tables of its page, and keeps the rows of the other suites."""

import fcntl
from collections import Counter, defaultdict

from harness import ROOT, Failure

from .job import Results, Verdict
from .suite import Suite, reason_for

# A row with more or longer names gives only their number.
NAMES_CHARACTERS_MAX = 110


def record(suite: Suite, results: Results) -> None:
    """Replaces the suite's rows. Runs of other suites may do so at the same time."""
    counts = Counter(verdict for _, verdict in results)
    totals = row(suite.name, suite.version, *(counts[verdict] for verdict in Verdict))
    with (ROOT / suite.page).open("r+") as page:
        fcntl.flock(page, fcntl.LOCK_EX)
        text = with_rows(page.read(), row("suite", "version", *Verdict), suite.name, [totals])
        text = with_rows(text, row("suite", "tests", "why"), suite.name, reason_rows(suite, results))
        page.seek(0)
        page.write(text)
        page.truncate()


def reason_rows(suite: Suite, results: Results) -> list[str]:
    """Returns a row for each reason why tests failed or were left out."""
    reasons = {Verdict.FAILED: suite.failures, Verdict.LEFT_OUT: suite.left_out}
    groups: dict[tuple[Verdict, str], list[str]] = defaultdict(list)
    for name, verdict in sorted(results):
        if verdict in reasons:
            groups[verdict, reason_for(name, reasons[verdict]) or "**unexplained**"].append(name)
    rows = []
    for (verdict, reason), names in sorted(groups.items()):
        listed = ": " + ", ".join(f"`{name}`" for name in names)
        rows.append(row(suite.name, f"{len(names)} {verdict}{listed if len(listed) <= NAMES_CHARACTERS_MAX else ''}", reason))
    return rows


def with_rows(text: str, header: str, suite: str, rows: list[str]) -> str:
    """Returns the text with new rows for the suite in the table that has this header. The suites are in alphabetical order."""
    lines = text.split("\n")
    if header not in lines:
        raise Failure(f"the page of {suite} has no table with the header {header}")
    first = lines.index(header) + 2
    end = lines.index("", first)
    others = [line for line in lines[first:end] if not line.startswith(row(suite))]
    lines[first:end] = sorted(others + rows, key=lambda line: line.split("|")[1])
    return "\n".join(lines)


def row(*cells: object) -> str:
    """Returns a row of a Markdown table."""
    return "| " + " | ".join(str(cell).replace("|", r"\|") for cell in cells) + " |"
