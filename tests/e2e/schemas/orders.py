"""An order that refers to a customer, in all three formats. Each version adds a field."""

from typing import Any

FORMATS = ["AVRO", "JSON", "PROTOBUF"]
CUSTOMERS = {
    "AVRO": {"type": "record", "name": "shop.Customer", "fields": [{"name": "name", "type": "string"}]},
    "JSON": {"title": "Customer", "type": "object", "properties": {"name": {"type": "string"}}, "required": ["name"]},
}


def record(version: int, writer: str) -> dict[str, object]:
    order = {"total": 9.5, "customer": {"name": "Müller"}, "labels": {"writer": writer}, "placed": "2030-01-31T12:00:00Z"}
    return order | {note: f"version {version}" for note in notes(version)}


def schema(format: str, version: int) -> dict[str, object]:
    """Protobuf's serializers register imports themselves. The others need the subject customer-FORMAT."""
    if format == "PROTOBUF":
        return {"format": format, "files": descriptors(version), "message": "shop.Order", "mode": "register"}
    name, order = ("shop.Customer", avro(version)) if format == "AVRO" else ("customer.json", json_schema(version))
    return {"format": format, "schema": order, "references": [{"name": name, "subject": f"customer-{format}", "version": 1}]}


def notes(version: int) -> list[str]:
    return [f"note{number}" for number in range(1, version)]


def avro(version: int) -> object:
    types = {"total": "double", "customer": "shop.Customer", "labels": {"type": "map", "values": "string"}, "placed": "string"}
    return {"type": "record", "name": "shop.Order", "fields": [
        *({"name": name, "type": kind} for name, kind in types.items()),
        *({"name": note, "type": "string", "default": ""} for note in notes(version)),
    ]}


def json_schema(version: int) -> object:
    return {"title": "Order", "type": "object", "additionalProperties": False, "properties": {
        "total": {"type": "number"},
        "customer": {"$ref": "customer.json"},
        "labels": {"type": "object", "additionalProperties": {"type": "string"}},
        **{name: {"type": "string"} for name in ["placed", *notes(version)]},
    }}


def descriptors(version: int) -> list[object]:
    """Returns what protoc would generate, as JSON. The order is the second message, so that records need indexes."""
    order = message(
        "Order", labels=".shop.Order.LabelsEntry", total="double", customer=".shop.Customer",
        placed=".google.protobuf.Timestamp", **dict.fromkeys(notes(version), "string"),
    )
    order["field"][0]["label"] = "LABEL_REPEATED"
    order["nestedType"] = [message("LabelsEntry", key="string", value="string") | {"options": {"mapEntry": True}}]
    # After a map, so the stored text has a placeholder, which each deserializer must accept.
    order["nestedType"].append(message("Gift", note="string"))
    file = {"syntax": "proto3", "package": "shop"}
    imports = ["customer.proto", "google/protobuf/timestamp.proto"]
    return [
        {**file, "name": "customer.proto", "messageType": [message("Customer", name="string")]},
        {**file, "name": "order.proto", "dependency": imports, "messageType": [message("Cancellation"), order]},
    ]


def message(title: str, **fields: str) -> dict[str, Any]:
    def typed(kind: str) -> dict[str, str]:
        return {"type": "TYPE_MESSAGE", "typeName": kind} if kind.startswith(".") else {"type": f"TYPE_{kind.upper()}"}

    return {"name": title, "field": [
        {"name": name, "jsonName": name, "number": number, "label": "LABEL_OPTIONAL", **typed(kind)}
        for number, (name, kind) in enumerate(fields.items(), 1)
    ]}
