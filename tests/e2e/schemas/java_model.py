"""A model of Confluent's Protobuf serializer and deserializer for Java, which Maven Central does not have.

It makes their requests and follows their rules for the message indexes, for one file without imports. It answers like
`Serializers`, for records of one text field with the number 1.

- A writer sends a text in which the entry type of each map is written out as a message.
- It takes the indexes from the text in the answer to its registration, or from that of the latest version, or else from its own.
- It counts the messages that this text declares. With `normalize.schemas`, it skips those that are marked as entries.
- A reader counts the messages that the registry's text declares.
"""

import re
from base64 import b64decode, b64encode
from dataclasses import dataclass, field
from typing import Any

import requests
from harness import PATIENCE_SECONDS

FIELD_1_WITH_LENGTH = 0x0A


@dataclass
class Declared:
    """A message in a text, or the whole file."""

    name: str
    is_entry: bool = False
    first_field: str = ""
    nested: list["Declared"] = field(default_factory=list)


class JavaModel:
    def __init__(self, *, normalizes: bool) -> None:
        self._normalizes = normalizes

    def answer(self, request: Any) -> Any:
        try:
            return {"result": self._write(request) if "record" in request else self._read(request)}
        except (requests.HTTPError, LookupError) as error:
            return {"error": repr(error)}

    def _write(self, request: Any) -> object:
        [file], subject = request["files"], f"{request['urls'][0]}/subjects/{request['topic']}-value"
        own = f'syntax = "proto3";\npackage {file["package"]};\n' + "".join(map(written_out, file["messageType"]))
        body, query = {"schemaType": "PROTOBUF", "schema": own}, f"?normalize={str(self._normalizes).lower()}"
        if request["mode"] == "look_up":
            found = call("POST", subject + query, body) | {"schema": own}
        elif request["mode"] == "register":
            found = call("POST", f"{subject}/versions{query}", body)
        else:
            found = call("GET", f"{subject}/versions/latest")
        message, indexes = parse(found.get("schema") or own), []
        for name in request["message"].split(".")[1:]:
            counted = [each for each in message.nested if not (self._normalizes and each.is_entry)]
            indexes.append([each.name for each in counted].index(name))
            message = counted[indexes[-1]]
        # Each number is a zigzag varint of one byte. The first message of a file has a short form.
        path = [0] if indexes == [0] else [2 * number for number in [len(indexes), *indexes]]
        [text] = request["record"].values()
        value = b"\0" + found["id"].to_bytes(4) + bytes([*path, FIELD_1_WITH_LENGTH, len(text)]) + text.encode("ascii")
        return {"value": b64encode(value).decode(), "headers": {}}

    def _read(self, request: Any) -> object:
        value = b64decode(request["value"])
        text = call("GET", f"{request['urls'][0]}/schemas/ids/{int.from_bytes(value[1:5])}")["schema"]
        message, path_end = parse(text), 6 + value[5] // 2
        for index in value[6:path_end] or [0]:
            message = message.nested[index // 2]
        assert value[path_end] == FIELD_1_WITH_LENGTH
        return {message.first_field: value[path_end + 2:].decode()}


def call(method: str, url: str, body: Any = None) -> Any:
    answer = requests.request(method, url, json=body, timeout=PATIENCE_SECONDS)
    answer.raise_for_status()
    return answer.json()


def written_out(message: Any) -> str:
    """Prints a message's descriptor."""
    lines = ["option map_entry = true;\n"] if message.get("options") else []
    for each in message["field"]:
        label = "repeated " if each["label"] == "LABEL_REPEATED" else ""
        kind = each.get("typeName") or each["type"].removeprefix("TYPE_").lower()
        lines.append(f"{label}{kind} {each['name']} = {each['number']};\n")
    return f"message {message['name']} {{\n{''.join([*lines, *map(written_out, message.get('nestedType', []))])}}}\n"


def parse(text: str) -> Declared:
    """Finds the messages in a text that has no other blocks."""
    open_messages = [Declared("")]
    for match in re.finditer(r"message (\w+) \{|(\w+) = 1\b|\}|map_entry", re.sub(r"//.*", "", text)):
        if match[1]:
            open_messages[-1].nested.append(message := Declared(match[1]))
            open_messages.append(message)
        elif match[2]:
            open_messages[-1].first_field = match[2]
        elif match[0] == "}":
            open_messages.pop()
        else:
            open_messages[-1].is_entry = True
    return open_messages[0]
