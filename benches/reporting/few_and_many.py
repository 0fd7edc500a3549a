"""Tables that show whether a cost grows with the number of things."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from statistics import median

from .measurement import heading, order_of_turns, rounded, row, spread


def few_and_many(
    what: str, unit: str, things: str, counts: Sequence[int], rounds: int, costs: Callable[[int], Mapping[str, float]]
) -> Iterator[str]:
    """Measures two counts in turns. Each name that `costs` returns gets a row."""
    results: list[list[Mapping[str, float]]] = [[], []]
    for number in range(rounds):
        for place in order_of_turns(len(counts), number):
            results[place].append(costs(counts[place]))
    yield heading(what, *(f"{count:,} {things}" for count in counts), "ratio")
    for name in results[0][0]:
        few, many = ([turn[name] for turn in turns] for turns in results)
        medians = (f"{rounded(median(side))} {unit}" for side in [few, many])
        yield row(name, *medians, spread([b / a for a, b in zip(few, many)]))
