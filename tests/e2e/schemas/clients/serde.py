"""Answers the requests of ../serializers.py with Confluent's serializers for Python."""

import json
import sys
from base64 import b64decode, b64encode
from typing import Any

from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory, timestamp_pb2

PROTOBUF_MODES: dict[str, dict[str, Any]] = {
    "register": {},
    "look_up": {"auto.register.schemas": False},
    "latest": {"auto.register.schemas": False, "use.latest.version": True},
}


def message_class(request: Any) -> Any:
    pool = descriptor_pool.DescriptorPool()
    pool.AddSerializedFile(timestamp_pb2.DESCRIPTOR.serialized_pb)
    for file in request["files"]:
        pool.Add(json_format.ParseDict(file, descriptor_pb2.FileDescriptorProto()))
    return message_factory.GetMessageClass(pool.FindMessageTypeByName(request["message"]))


def write(registry: Any, request: Any) -> object:
    settings = {"schema.id.serializer": header_schema_id_serializer} if request["place"] == "header" else {}
    record = request["record"]
    if request["format"] == "PROTOBUF":
        record = json_format.ParseDict(record, message_class(request)())
        serializer = ProtobufSerializer(type(record), registry, settings | PROTOBUF_MODES[request["mode"]])
    else:
        references = [SchemaReference(**each) for each in request["references"]]
        schema = Schema(json.dumps(request["schema"]), request["format"], references)
        kind = AvroSerializer if request["format"] == "AVRO" else JSONSerializer
        serializer = kind(schema_str=schema, schema_registry_client=registry, conf=settings)
    headers: dict[str, bytes] = {}
    value = serializer(record, SerializationContext(request["topic"], MessageField.VALUE, headers))
    return {"value": b64encode(value).decode(), "headers": {name: b64encode(each).decode() for name, each in headers.items()}}


def read(registry: Any, request: Any) -> object:
    headers = {name: b64decode(value) for name, value in request["headers"].items()}
    value, context = b64decode(request["value"]), SerializationContext(request["topic"], MessageField.VALUE, headers)
    if request["format"] == "PROTOBUF":
        return json_format.MessageToDict(ProtobufDeserializer(message_class(request), None, registry)(value, context))
    kind = AvroDeserializer if request["format"] == "AVRO" else JSONDeserializer
    return kind(schema_str=None, schema_registry_client=registry)(value, context)


for request in map(json.loads, sys.stdin):
    try:
        with SchemaRegistryClient({"url": ",".join(request["urls"])}) as client:
            answer = {"result": (write if "record" in request else read)(client, request)}
    except Exception as error:
        answer = {"error": repr(error)}
    print(json.dumps(answer), flush=True)
