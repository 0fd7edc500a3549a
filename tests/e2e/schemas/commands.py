"""Schemas and records for the tests that use the command line."""

import base64
import json
from typing import Any

from harness import Cluster


def record_schema(name: str, *fields: object) -> str:
    """An Avro record with the field `id`, and further ones."""
    return json.dumps({"type": "record", "name": name, "fields": [{"name": "id", "type": "long"}, *fields]})


def optional(name: str) -> dict[str, str]:
    return {"name": name, "type": "string", "default": ""}


def register(nodes: Cluster, subject: str, text: str, *options: str) -> int:
    """Returns the id."""
    return int(json.loads(nodes.run("schema register --output=json", subject, "-", *options, input=text))["id"])


def refusal(nodes: Cluster, words: str, *arguments: object, input: str = "", code: int = 1) -> str:
    """Returns the error of a command that must fail."""
    done = nodes.attempt(words, *arguments, input=input)
    assert done.returncode == code, done
    return done.stderr


def prefix(schema_id: int) -> bytes:
    return b"\0" + schema_id.to_bytes(4)


def raw_line(value: bytes, key: bytes = b"k", **headers: bytes) -> str:
    """A line for `produce --format json`."""
    def text(data: bytes) -> str:
        return base64.b64encode(data).decode()

    listed = [{"key": name, "value_base64": text(data)} for name, data in headers.items()]
    return json.dumps({"key_base64": text(key), "value_base64": text(value), "headers": listed}) + "\n"


def decoded(nodes: Cluster, topic: str) -> list[Any]:
    return [json.loads(line) for line in nodes.run("consume --until-end --decode --format=json", topic).splitlines()]
