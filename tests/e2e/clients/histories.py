"""Numbered records, and the check of what became of them."""

from collections.abc import Iterable, Sequence

Line = tuple[str, ...]


def numbered(count: int, keys: int = 1, first: int = 0) -> list[Line]:
    return [(f"k{number % keys}", str(number)) for number in range(first, first + count)]


def assert_once_and_in_order(found: Iterable[Sequence[str]], sent: Iterable[Line]) -> None:
    """Only the records of one key have an order."""
    def by_key(lines: Iterable[Sequence[str]]) -> list[Line]:
        return sorted((tuple(line[:2]) for line in lines), key=lambda line: line[0])

    assert by_key(found) == by_key(sent)
