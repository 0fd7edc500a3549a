"""The time from killing a node until each partition that it led acknowledges a new record."""

import json
import time
from collections.abc import Iterator

from harness import wait_for

from .lengths import Lengths
from .measurement import builds, client_load_command, heading, order_of_turns, rounded, row
from .servers import Cluster, Servers

TOPIC, NODES = "failover", 3
# The cluster spreads the leaders evenly, so the topic has this many partitions for each node.
LED_PARTITIONS = [1, 100]
# The load runs this long before each kill.
WARM_UP_SECONDS = 2


def failover(servers: Servers, lengths: Lengths) -> Iterator[str]:
    counts, kills = ([1], 1) if lengths.is_short else (LED_PARTITIONS, NODES * lengths.rounds)
    yield heading("build", "partitions that the node led", "kills", "median", "99th percentile", "slowest")
    for count in counts:
        clusters = {name: servers.highwater_services(NODES, binary=binary) for name, binary in builds(servers).items()}
        names = list(clusters)
        times_ms: dict[str, list[float]] = {name: [] for name in names}
        for cluster in clusters.values():
            cluster.create_topic(TOPIC, count * NODES)
        for kill in range(kills):
            for place in order_of_turns(len(names), kill):
                times_ms[names[place]] += unavailable_ms(servers, clusters[names[place]], kill % NODES + 1)
        for name, times in times_ms.items():
            percentiles = (sorted(times)[(len(times) - 1) * percent // 100] for percent in [50, 99, 100])
            yield row(name, count, kills, *(f"{rounded(ms, 3)} ms" for ms in percentiles))
        servers.stop()


def unavailable_ms(servers: Servers, cluster: Cluster, node: int) -> list[float]:
    """Kills a node under load, and starts it again. Returns a time for each partition that it led."""
    assert cluster.nodes
    leaders = wait_for("the preferred replicas lead", lambda: preferred_leaders(cluster), watching=servers, poll_seconds=0.2)
    led = [partition for partition, leader in leaders.items() if leader == node]
    load = servers.start_client("client-load", client_load_command(servers, TOPIC, cluster, "failover", *led))
    time.sleep(WARM_UP_SECONDS)
    cluster.nodes.kill_node(node)
    times_ms: list[float] = json.loads(load.finish())
    servers.start_again(cluster, node)
    return times_ms


def preferred_leaders(cluster: Cluster) -> dict[int, int] | None:
    """Returns the leader of each partition, if that is its first replica everywhere."""
    assert cluster.nodes
    partitions = cluster.nodes.json("topic describe", TOPIC)["partitions"]
    if any(found["leader_node_id"] != found["replica_node_ids"][0] for found in partitions):
        return None
    return {found["partition"]: found["leader_node_id"] for found in partitions}
