"""What an order per key costs, and how plain queues compare with an earlier build and with RabbitMQ's quorum queues."""

from collections.abc import Iterator
from dataclasses import replace

from .lengths import Lengths
from .measurement import Turns, heading, queue_load, row
from .servers import Cluster, Servers

KEYS, WORKERS, MESSAGES = 1000, 16, 40_000


def ordered_queues(servers: Servers, lengths: Lengths) -> Iterator[str]:
    nodes, keys, messages = (1, 20, 100) if lengths.is_short else (3, KEYS, MESSAGES)
    rounds, warm_ups = (1, 0) if lengths.is_short else (lengths.rounds, 1)
    plain = servers.highwater(nodes)
    # The same nodes, which take a turn of their own with an ordered queue.
    ordered = replace(plain)

    def compare(name: str, ours: Cluster, others: dict[str, Cluster], workers: int, *options: str) -> Iterator[str]:
        def load(cluster: Cluster) -> str:
            order = f"-ordered={cluster is ordered}"
            return queue_load(cluster, "-messages", messages, "-keys", keys, "-workers", workers, order, *options)

        turns = Turns([ours, *others.values()], load, rounds, warm_ups)
        for place, other in enumerate(others, 1):
            rates = [cell for rate in ["publish_rate", "consume_rate"] for cell in [turns.ours(rate), turns.ratio(rate, place)]]
            yield row(name, workers, other, *rates, turns.ratio("cpu_us", place))

    yield heading("queue", "workers", "compared with", "published/s", "ratio", "consumed/s", "ratio", "ratio of CPU time")
    yield from compare(f"ordered, {keys:,} random keys", ordered, {"a plain queue": plain}, WORKERS, "-shuffled")
    if lengths.is_short:
        return
    yield from compare(f"ordered, {keys:,} keys in turn", ordered, {"a plain queue": plain}, WORKERS)
    # New nodes, so that they have no more history than the others.
    servers.stop()
    plain = servers.highwater(nodes)
    others = {"the baseline": servers.highwater(nodes, binary=servers.baseline)} if servers.baseline else {}
    others["RabbitMQ's quorum queue"] = servers.rabbitmq(nodes)
    for workers in [1, WORKERS]:
        yield from compare("plain", plain, others, workers)
