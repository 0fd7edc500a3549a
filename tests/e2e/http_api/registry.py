"""Talks to Confluent's API of a node, and builds Avro schemas and records without a library."""

import base64
import json
import struct
from typing import Any

from harness import wait_for

from http_api.api import Api


class Registry(Api):
    """The root of the port on which `api` is served, with the same login."""

    def __init__(self, api: Api) -> None:
        self.url = api.url.removesuffix("/v1")
        self.options = api.options

    def register(self, subject: str, schema: str, **fields: object) -> int:
        """Repeats the request after 503, like a serializer. The first one creates the registry's topic."""
        def attempt() -> Any:
            response = self.send("POST", f"/subjects/{subject}/versions", json={"schema": schema, **fields})
            assert response.status_code in [200, 503], response.text
            return response.json() if response.ok else None

        return int(wait_for("the registry takes the schema", attempt)["id"])

    def put(self, path: str, **body: object) -> Any:
        return self.call("PUT", path, json=body)

    def error_code(self, method: str, path: str, **options: Any) -> int:
        response = self.send(method, path, **options)
        assert not response.ok and set(response.json()) == {"error_code", "message"}, response.text
        assert str(response.json()["error_code"]).startswith(str(response.status_code)) and len(response.text) < 4000
        return int(response.json()["error_code"])


def avro_record(title: str, **fields: object) -> str:
    """A field is a type, or a tuple of a type and a default."""
    listed = [
        {"name": name, "type": kind[0], "default": kind[1]} if isinstance(kind, tuple) else {"name": name, "type": kind}
        for name, kind in fields.items()
    ]
    return json.dumps({"type": "record", "name": title, "fields": listed})


def avro(*values: int | str) -> bytes:
    """Encodes texts, and numbers from 0 on."""
    encoded = bytearray()
    for value in values:
        text = value.encode() if isinstance(value, str) else b""
        number = 2 * (len(text) if isinstance(value, str) else value)
        while number >= 128:
            number, low = divmod(number, 128)
            encoded.append(low + 128)
        encoded += bytes([number]) + text
    return bytes(encoded)


def in_base64(data: bytes) -> str:
    return base64.b64encode(data).decode()


def framed(schema_id: int, payload: bytes) -> str:
    return in_base64(struct.pack(">bI", 0, schema_id) + payload)
