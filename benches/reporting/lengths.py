"""The options that say how long the tables with a short form run."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Lengths:
    rounds: int
    # Only shows that a table works: it runs for seconds at a low rate, and its figures mean nothing.
    is_short: bool
