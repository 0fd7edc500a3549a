"""Rewrites the generated parts of docs/performance.md. The page's markers decide which tables it shows."""

import re
from collections.abc import Mapping

# The part that describes the run. Every other part is named after a table.
RUN = "run"
PART = re.compile(r"^<!-- report: (\S+) -->\n.*?^<!-- end -->$", re.MULTILINE | re.DOTALL)


class Refusal(Exception):
    """The page cannot be written. The message says why."""


def tables_of(page: str) -> list[str]:
    """Returns the names of the page's tables, in order."""
    names = PART.findall(page)
    # A part without its end would swallow the text up to the end of the next one.
    if not len(names) == page.count("<!-- report:") == page.count("<!-- end -->"):
        raise Refusal("each <!-- report: NAME --> needs an <!-- end -->, and both need a line of their own")
    if RUN not in names or len(set(names)) < len(names):
        raise Refusal(f"the page needs the part `{RUN}`, and each part only once")
    return [name for name in names if name != RUN]


def rewritten(page: str, run: str, tables: Mapping[str, str]) -> str:
    """Replaces all parts, so that the page never mixes two runs."""
    if missing := [name for name in tables_of(page) if name not in tables]:
        raise Refusal(f"the run lacks {', '.join(missing)}. Remove the cause, and repeat the command to continue")
    parts = {RUN: run, **tables}
    return PART.sub(lambda part: f"<!-- report: {part[1]} -->\n\n{parts[part[1]]}\n\n<!-- end -->", page)
