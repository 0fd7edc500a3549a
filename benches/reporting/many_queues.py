"""Whether the time to import and to list a queue grows with the number of queues. Each has a binding and a policy."""

import json
import time
from collections.abc import Iterator
from contextlib import closing
from functools import partial
from http.client import HTTPConnection
from statistics import median

from harness import PATIENCE_SECONDS, Failure

from .few_and_many import few_and_many
from .lengths import Lengths
from .measurement import wait_until_quiet
from .servers import Cluster, Servers

HOST = "shop"
LISTINGS = 5


def many_queues(servers: Servers, lengths: Lengths) -> Iterator[str]:
    nodes, counts, rounds = (1, [1, 10], 1) if lengths.is_short else (3, [500, 5000], lengths.rounds)
    costs = partial(milliseconds_per_queue, servers, nodes)
    return few_and_many("time for each queue", "ms", "queues", counts, rounds, costs)


def milliseconds_per_queue(servers: Servers, nodes: int, count: int) -> dict[str, float]:
    cluster = servers.highwater(nodes)
    # The first queue starts the coordinators. This fixed cost would make the smaller import look slow.
    import_seconds(servers, cluster, "warm-up", 1)
    list_seconds(cluster, "warm-up", 1)
    imported = import_seconds(servers, cluster, HOST, count)
    wait_until_quiet([cluster])
    listed = median(list_seconds(cluster, HOST, count) for _ in range(LISTINGS))
    servers.stop()
    return {"import": imported * 1000 / count, "list": listed * 1000 / count}


def import_seconds(servers: Servers, cluster: Cluster, host: str, count: int) -> float:
    names = [f"Sales.Endpoint{number}" for number in range(count)]
    file = servers.folder / "definitions.json"
    file.write_text(json.dumps({
        "vhosts": [{"name": host}],
        "queues": [{"vhost": host, "name": name, "durable": True, "arguments": {"x-queue-type": "quorum"}} for name in names],
        "bindings": [
            {"vhost": host, "source": "amq.topic", "destination": name, "destination_type": "queue", "routing_key": name}
            for name in names
        ],
        "policies": [{"vhost": host, "name": name, "pattern": f"^{name}$", "definition": {"delivery-limit": 100}} for name in names],
    }))
    began = time.monotonic()
    servers.command_line(cluster, "rabbitmq", "import", file)
    return time.monotonic() - began


def list_seconds(cluster: Cluster, host: str, count: int) -> float:
    began = time.monotonic()
    with closing(HTTPConnection("127.0.0.1", cluster.ports["http"][0], timeout=PATIENCE_SECONDS)) as link:
        link.request("GET", f"/api/queues/{host}")
        response = link.getresponse()
        body = response.read()
    seconds = time.monotonic() - began
    if response.status != 200 or [queue.get("messages") for queue in json.loads(body)] != [0] * count:
        raise Failure(f"the list does not show {count} empty queues: {response.status} {body[:500]!r}")
    return seconds
