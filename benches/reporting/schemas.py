"""What checking records against their schema costs, and whether lookups slow down as the registry grows."""

import json
import random
import time
from collections.abc import Callable, Iterator
from contextlib import closing
from http.client import HTTPConnection
from itertools import product
from statistics import median
from typing import Any

from harness import PATIENCE_SECONDS, Failure, NotYet, page, wait_for

from .lengths import Lengths
from .measurement import SIZES, heading, kafka_load, measure, order_of_turns, rounded, row, spread
from .servers import Cluster, Servers


def avro_record(title: str, **fields: object) -> object:
    return {"type": "record", "name": title, "fields": [{"name": name, "type": kind} for name, kind in fields.items()]}


# `kafka-load -avro` writes such records.
ORDER = avro_record(
    "Order", order_id="string", customer_id="long", created_at={"type": "long", "logicalType": "timestamp-millis"},
    status={"type": "enum", "name": "Status", "symbols": ["CREATED", "PAID", "SHIPPED"]},
    items={"type": "array", "items": avro_record("Item", product_id="long", category="string", quantity="int", price="double")},
)
LEVELS = ["none", "id", "full"]
COMPRESSIONS = {"none": [], "LZ4": ["-lz4"]}
VERSIONS_PER_SUBJECT = 10
# Keeps a request below 1 MiB.
VERSIONS_PER_IMPORT = 2000
# The method, the path and the body that ask for a version.
LOOKUPS: dict[str, Callable[[Any], tuple[str, str, object]]] = {
    "by id": lambda version: ("GET", f"/schemas/ids/{version['id']}", None),
    "by schema": lambda version: ("POST", f"/subjects/{version['subject']}", {"schema": version["definition"]["text"]}),
    "of the latest version": lambda version: ("GET", f"/subjects/{version['subject']}/versions/latest", None),
}

# For each round, the figures of each contender.
Rounds = list[list[dict[str, float]]]


def schemas(servers: Servers, lengths: Lengths) -> Iterator[str]:
    yield from validation(servers, lengths)
    servers.stop()
    yield ""
    yield from lookups(servers, lengths)


def validation(servers: Servers, lengths: Lengths) -> Iterator[str]:
    """Each level has a cluster of its own, because a turn leaves checkpoints and deletions to the next one."""
    topics = [(level, servers.highwater_services(3)) for level in LEVELS]
    if servers.baseline:
        topics.append(("baseline", servers.highwater_services(3, binary=servers.baseline)))
    for topic in topics:
        kafka_load(*topic, "-create", "-partitions=3")
        # Bounds the disk space.
        kafka_load(*topic, "-set=retention.ms=1")
    # All clusters get the same bytes, including the baseline.
    [schema_id] = {validate_orders(level, cluster) for level, cluster in topics[:len(LEVELS)]}

    def load(place: int, *options: object) -> dict[str, float]:
        name, nodes = topics[place]
        length = ["-for=10ms", "-backlog=1"] if lengths.is_short else ["-for=1500ms"]
        return measure(nodes, lambda _: kafka_load(name, nodes, "-avro", schema_id, *length, *options))

    workloads = list(product(SIZES, COMPRESSIONS))
    if lengths.is_short:
        del workloads[:-1]
    else:
        for place in range(len(topics)):
            load(place)
    yield heading("values", "compression", "validation", "records/s", "to none", "CPU time per record", "to none")
    for size, compression in workloads:
        rounds = in_turns(len(topics), lengths, lambda place: load(place, "-size", size, *COMPRESSIONS[compression]))
        for place, (name, _) in enumerate(topics):
            rate, cpu = (ratio(rounds, place, figure) if place else "" for figure in ["rate", "cpu_us"])
            yield row(SIZES[size], compression, name, typical(rounds, place, "rate"), rate, f"{typical(rounds, place, 'cpu_us')} µs", cpu)


def validate_orders(level: str, cluster: Cluster) -> int:
    """Sets the validation of the topic that is named after its level. Returns the id of its schema."""
    with closing(Registry(cluster)) as registry:
        registered = registry.call("POST", f"/subjects/{level}-value/versions", {"schema": json.dumps(ORDER)})
    kafka_load(level, cluster, f"-set=value.schema.validation={level}")
    return int(registered["id"])


def lookups(servers: Servers, lengths: Lengths) -> Iterator[str]:
    """Each size has a single node. One connection asks for random versions, one at a time."""
    sizes, requests = ([10, 100], 10) if lengths.is_short else ([10_000, 100_000], 3000)
    nodes = [servers.highwater_services(1) for _ in sizes]
    for node, size in zip(nodes, sizes):
        fill(node, size)

    def look_up(place: int, kind: str) -> str:
        calls = [LOOKUPS[kind](generated_version(random.randrange(sizes[place]))) for _ in range(requests)]
        with closing(Registry(nodes[place])) as registry:
            began = time.monotonic()
            for call in calls:
                registry.call(*call)
            return json.dumps({"records": requests, "us": (time.monotonic() - began) * 1e6 / requests})

    def restart(place: int) -> dict[str, float]:
        node = nodes[place]
        servers.crash(node, 1)
        began = time.monotonic()
        servers.wait("the last schema is found", lambda: page(node.ports["http"][0], f"schemas/ids/{sizes[place]}"), 0.005)
        return {"ms": (time.monotonic() - began) * 1000, "memory": node.private_mebibytes()}

    def compared(name: str, rounds: Rounds, figure: str, unit: str) -> str:
        return row(name, *(f"{typical(rounds, place, figure)} {unit}" for place in range(len(sizes))), ratio(rounds, 1, figure))

    yield heading("figure", *(f"{size:,} versions" for size in sizes), "ratio")
    for kind in LOOKUPS:
        rounds = in_turns(len(nodes), lengths, lambda place: measure(nodes[place], lambda _: look_up(place, kind)))
        yield compared(f"a lookup {kind}", rounds, "us", "µs")
        yield compared("the node's CPU time for it", rounds, "cpu_us", "µs")
    rounds = in_turns(len(nodes), lengths, restart)
    yield compared("the first lookup after a restart", rounds, "ms", "ms")
    yield compared("the node's private memory after it", rounds, "memory", "MiB")


class Registry:
    """A connection to the HTTP port of a cluster's first node."""

    def __init__(self, cluster: Cluster) -> None:
        self._connection = HTTPConnection("127.0.0.1", cluster.ports["http"][0], timeout=PATIENCE_SECONDS)

    def call(self, method: str, path: str, body: object) -> Any:
        """Tries again while the registry's new topic has no leader."""
        def attempt() -> bytes | NotYet:
            self._connection.request(method, path, None if body is None else json.dumps(body), {"Content-Type": "application/json"})
            response = self._connection.getresponse()
            answer = response.read()
            if response.status not in (200, 503):
                raise Failure(f"{method} {path} has the status {response.status}: {answer.decode()}")
            return answer if response.status == 200 else NotYet(answer.decode())

        return json.loads(wait_for("the registry is available", attempt))

    def close(self) -> None:
        self._connection.close()


def fill(node: Cluster, size: int) -> None:
    with closing(Registry(node)) as registry:
        registry.call("PUT", "/mode", {"mode": "IMPORT"})
        for first in range(0, size, VERSIONS_PER_IMPORT):
            versions = [generated_version(number) for number in range(first, min(first + VERSIONS_PER_IMPORT, size))]
            answer = registry.call("POST", "/v1/schemas/import", {"versions": versions})
            if answer.get("conflicts") or answer.get("warnings"):
                raise Failure(f"the import has failed: {answer}")
        registry.call("PUT", "/mode", {"mode": "READWRITE"})


def generated_version(number: int) -> object:
    """Each version has a schema of its own, of about 200 bytes."""
    subject, version = divmod(number, VERSIONS_PER_SUBJECT)
    schema = avro_record(f"Event{subject}", id="long", source="string", amount="double", **{f"added_in_{version}": ["null", "string"]})
    text = json.dumps(schema, separators=(",", ":"))
    return {"subject": f"events-{subject}-value", "version": version + 1, "id": number + 1, "definition": {"text": text}}


def in_turns(contenders: int, lengths: Lengths, turn: Callable[[int], dict[str, float]]) -> Rounds:
    orders = [order_of_turns(contenders, number) for number in range(1 if lengths.is_short else lengths.rounds)]
    rounds = [{place: turn(place) for place in order} for order in orders]
    return [[figures[place] for place in range(contenders)] for figures in rounds]


def typical(rounds: Rounds, place: int, figure: str) -> str:
    return rounded(median(each[place][figure] for each in rounds))


def ratio(rounds: Rounds, place: int, figure: str) -> str:
    """Compares with the first contender. In a short run, its CPU time can be below the clock's resolution."""
    ratios = [each[place][figure] / each[0][figure] for each in rounds if each[0][figure]]
    return spread(ratios) if ratios else "unknown"
