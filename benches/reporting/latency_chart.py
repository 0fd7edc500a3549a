"""Draws latency against load as an SVG."""

import math
from collections.abc import Sequence
from dataclasses import dataclass

PARTITIONS = 48
SYSTEMS = {"Highwater": "#0b6bcb", "Kafka": "#c2410c"}
# The name, the figure and the dashes of each line.
PERCENTILES = [("median", "p50_ms", "none"), ("p99", "p99_ms", "7 4"), ("p99.9", "p999_ms", "2 4")]
WIDTH, HEIGHT, LEFT, RIGHT, TOP, BOTTOM = 790, 380, 70, 600, 50, 325


@dataclass(frozen=True)
class Axes:
    """The rate is linear. The latency is logarithmic, between two powers of ten."""

    rate_max: float
    powers: range

    def x(self, rate: float) -> int:
        return round(LEFT + (RIGHT - LEFT) * rate / self.rate_max)

    def y(self, milliseconds: float) -> int:
        return round(BOTTOM - (BOTTOM - TOP) * (math.log10(milliseconds) - self.powers[0]) / (len(self.powers) - 1))


def chart(tables: str) -> str:
    """Returns the SVG for the first table of `latency`. It has a background, so that it can be read on a dark page."""
    lines = tables.partition("\n\n")[0].splitlines()[2:]
    rows = [[float(cell.replace(",", "")) for cell in line.strip("|").split("|")] for line in lines]
    rates, *columns = zip(*rows)
    powers = [math.log10(latency) for column in columns for latency in column]
    axes = Axes(max(rates), range(math.floor(min(powers)), math.floor(max(powers)) + 2))
    parts = [
        f'<rect width="{WIDTH}" height="{HEIGHT}" fill="white"/>',
        text(LEFT, 26, f"Milliseconds from producer to consumer: 1 KiB, {PARTITIONS} partitions, three nodes", "start"),
        text((LEFT + RIGHT) // 2, HEIGHT - 12, "records per second", "middle"),
        *(text(axes.x(rate), BOTTOM + 20, f"{rate / 1000:g}k", "middle") for rate in rates),
    ]
    for latency in (10.0**power for power in axes.powers):
        y = axes.y(latency)
        parts += [line([(LEFT, y), (RIGHT, y)], "#ddd", "none"), text(LEFT - 8, y + 4, f"{latency:,g}", "end")]
    styles = [(f"{system} {name}", color, dashes) for system, color in SYSTEMS.items() for name, _, dashes in PERCENTILES]
    for number, ((label, color, dashes), column) in enumerate(zip(styles, columns, strict=True)):
        y = TOP + 22 * number
        parts.append(line([(axes.x(rate), axes.y(latency)) for rate, latency in zip(rates, column)], color, dashes))
        parts += [line([(RIGHT + 12, y), (RIGHT + 40, y)], color, dashes), text(RIGHT + 46, y + 4, label, "start")]
    head = f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {HEIGHT}" font-family="sans-serif" font-size="13">'
    return "\n".join([head, *parts, "</svg>", ""])


def line(points: Sequence[tuple[int, int]], color: str, dashes: str) -> str:
    listed = " ".join(f"{x},{y}" for x, y in points)
    return f'<polyline points="{listed}" fill="none" stroke="{color}" stroke-width="2" stroke-dasharray="{dashes}"/>'


def text(x: int, y: int, words: str, anchor: str) -> str:
    return f'<text x="{x}" y="{y}" text-anchor="{anchor}">{words}</text>'
