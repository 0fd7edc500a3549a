"""Whether the time of `apply`, `diff` and `export` grows faster than the number of objects in the file."""

from __future__ import annotations

import time
from collections.abc import Iterator
from statistics import median

from .lengths import Lengths
from .measurement import heading, order_of_turns, rounded, row, spread
from .servers import Servers

# A line for each kind of object. A user has a rule and a quota.
OBJECTS = [
    'topics.NAME.config."retention.ms" = "9d"',
    "queues.NAME.max_messages = 100",
    'users.NAME = { allow = [{ topic = "NAME*", to = ["read"] }], quota = { produce = "1MiB" } }',
    'client_ids.NAME.quota.consume = "1MiB"',
]


def many_objects(servers: Servers, lengths: Lengths) -> Iterator[str]:
    nodes, counts, rounds = (1, [4, 40], 1) if lengths.is_short else (3, [500, 5000], lengths.rounds)
    results: list[list[dict[str, float]]] = [[], []]
    for number in range(rounds):
        for place in order_of_turns(len(counts), number):
            results[place].append(seconds_per_command(servers, nodes, counts[place]))
    yield heading("command", *(f"{count:,} objects" for count in counts), "ratio")
    for command in results[0][0]:
        few, many = ([turn[command] for turn in turns] for turns in results)
        yield row(command, *(f"{rounded(median(times))} s" for times in [few, many]), spread([b / a for a, b in zip(few, many)]))


def seconds_per_command(servers: Servers, nodes: int, count: int) -> dict[str, float]:
    cluster, file = servers.highwater(nodes), servers.folder / "objects.toml"
    # The first queue starts the coordinators. This fixed cost would make the smaller file look slow.
    servers.command_line(cluster, "queue", "create", "warm-up")
    file.write_text("\n".join(OBJECTS[number % len(OBJECTS)].replace("NAME", f"shop-{number}") for number in range(count)))
    seconds = {}
    for command, *arguments in [["apply", str(file)], ["diff", str(file)], ["export"]]:
        began = time.monotonic()
        servers.command_line(cluster, command, *arguments)
        seconds[command] = time.monotonic() - began
    servers.stop()
    return seconds
