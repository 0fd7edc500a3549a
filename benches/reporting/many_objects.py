"""Whether the time of `apply`, `diff` and `export` grows faster than the number of objects in the file."""

from __future__ import annotations

import time
from collections.abc import Iterator
from functools import partial

from .few_and_many import few_and_many
from .lengths import Lengths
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
    return few_and_many("command", "s", "objects", counts, rounds, partial(seconds_per_command, servers, nodes))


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
