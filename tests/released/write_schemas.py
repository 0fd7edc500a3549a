"""The part of `write-data` that fills the schema registry, and a validating topic for each format.

Each topic's subject describes an order, which refers to the subject of a price. Each version adds an optional field.
"""

import json
from collections.abc import Callable
from pathlib import Path

from harness import Cluster
from node_calls import call, create, produce, save_json


def avro_order(fields: list[str]) -> str:
    added = [{"name": name, "type": "string", "default": ""} for name in fields]
    return json.dumps({"type": "record", "name": "Order", "fields": [{"name": "price", "type": "Price"}, *added]})


def protobuf_order(fields: list[str]) -> str:
    added = "".join(f"string {name} = {number}; " for number, name in enumerate(fields, 2))
    return f'syntax = "proto3"; import "price.proto"; message Order {{ Price price = 1; {added}}}'


def json_order(fields: list[str]) -> str:
    added = {name: {"type": "string"} for name in fields}
    return json.dumps({"type": "object", "properties": {"price": {"$ref": "price.json"}, **added}, "additionalProperties": False})


# For each format and its topic: the order's schema, the name by which it refers to the price, and the price's schema.
FORMATS: dict[str, tuple[Callable[[list[str]], str], str, str]] = {
    "avro": (avro_order, "Price", '{"type": "record", "name": "Price", "fields": [{"name": "cents", "type": "int"}]}'),
    "protobuf": (protobuf_order, "price.proto", 'syntax = "proto3"; message Price { int32 cents = 1; }'),
    "json": (json_order, "price.json", '{"type": "object", "properties": {"cents": {"type": "integer"}}}'),
}


def registration(topic: str, fields: list[str]) -> dict[str, object]:
    order, name, _ = FORMATS[topic]
    return {"schemaType": topic.upper(), "schema": order(fields), "references": [{"name": name, "subject": f"{topic}-price", "version": 1}]}


def declare(node: Cluster) -> None:
    for topic, (_, _, price) in FORMATS.items():
        create(node, topic, 1, "value.schema.validation=full")
        call(node, "POST", f"/subjects/{topic}-price/versions", {"schemaType": topic.upper(), "schema": price})
    call(node, "PUT", "/config", {"compatibility": "BACKWARD_TRANSITIVE"})
    call(node, "PUT", "/config/avro-value", {"compatibility": "FULL"})
    call(node, "PUT", "/mode/avro-price", {"mode": "READONLY"})
    call(node, "POST", "/subjects/retired/versions", {"schema": '"string"', "metadata": {"properties": {"owner": "ada"}}})
    call(node, "DELETE", "/subjects/retired")


def add_version(node: Cluster, *fields: str) -> None:
    for topic in FORMATS:
        call(node, "POST", f"/subjects/{topic}-value/versions", registration(topic, list(fields)))
        produce(node, f"{topic} --schema {topic}-value", [json.dumps({"price": {"cents": 250}, **dict.fromkeys(fields, "text")})])


def use_up_an_id(node: Cluster) -> int:
    """Deletes the schema with the highest id permanently, so that no remaining schema shows which id comes next."""
    used: int = call(node, "POST", "/subjects/erased/versions", {"schema": '"long"'})["id"]
    call(node, "DELETE", "/subjects/erased")
    call(node, "DELETE", "/subjects/erased?permanent=true")
    return used


def save(node: Cluster, folder: Path) -> None:
    """Saves the registry's responses, the decoded records, and a registration that the tests can send next."""
    last_id = use_up_an_id(node)
    paths = ["/config", "/config/avro-value", "/mode/avro-price", "/subjects", "/schemas?deleted=true"]
    paths += [f"/subjects/{topic}-price/versions/1/referencedby" for topic in FORMATS]
    topics = {
        topic: {
            "decoded": node.run(f"consume {topic} --from earliest --until-end --decode"),
            "first": registration(topic, []),
            "first_id": call(node, "GET", f"/subjects/{topic}-value/versions/1")["id"],
            "next": registration(topic, ["early", "late", "new"]),
        }
        for topic in FORMATS
    }
    save_json(folder / "schemas.json", {"last_id": last_id, "responses": {path: call(node, "GET", path) for path in paths}, "topics": topics})
