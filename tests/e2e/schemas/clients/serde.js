// Answers the requests of ../serializers.py with Confluent's serializers for JavaScript.

const { createInterface } = require("node:readline");
const { create, createFileRegistry, fromJson, toJson } = require("@bufbuild/protobuf");
const wellKnown = require("@bufbuild/protobuf/wkt");
const confluent = require("@confluentinc/schemaregistry");

const CLASSES = {
  AVRO: [confluent.AvroSerializer, confluent.AvroDeserializer],
  JSON: [confluent.JsonSerializer, confluent.JsonDeserializer],
  PROTOBUF: [confluent.ProtobufSerializer, confluent.ProtobufDeserializer],
};

const mapValues = (object, change) => Object.fromEntries(Object.entries(object).map(([key, each]) => [key, change(each)]));

const MODES = { register: { autoRegisterSchemas: true }, look_up: {}, latest: { useLatestVersion: true } };

function messageType(files, message) {
  const own = files.map((each) => fromJson(wellKnown.FileDescriptorProtoSchema, each));
  const file = [wellKnown.file_google_protobuf_timestamp.proto, ...own];
  return createFileRegistry(create(wellKnown.FileDescriptorSetSchema, { file })).getMessage(message);
}

async function write(registry, { format, topic, record, place, files, message, mode, references }) {
  // A schema that the serializer derives from a value cannot have references.
  const settings = { ...MODES[mode ?? (references.length ? "latest" : "register")] };
  if (place === "header") settings.schemaIdSerializer = confluent.HeaderSchemaIdSerializer;
  const serializer = new CLASSES[format][0](registry, confluent.SerdeType.VALUE, settings);
  const type = files && messageType(files, message);
  if (type) serializer.registry.add(type);
  const headers = {};
  const value = await serializer.serialize(topic, type ? fromJson(type, record) : record, headers);
  return { value: value.toString("base64"), headers: mapValues(headers, (each) => each.toString("base64")) };
}

async function read(registry, { format, topic, value, headers }) {
  const bytes = (text) => Buffer.from(text, "base64");
  const deserializer = new CLASSES[format][1](registry, confluent.SerdeType.VALUE, {});
  const record = await deserializer.deserialize(topic, bytes(value), mapValues(headers, bytes));
  return format === "PROTOBUF" ? toJson(deserializer.fileRegistry.getMessage(record.$typeName), record) : record;
}

async function main() {
  for await (const line of createInterface({ input: process.stdin })) {
    const request = JSON.parse(line);
    const createAxiosDefaults = { headers: request.http_headers };
    const registry = new confluent.SchemaRegistryClient({ baseURLs: request.urls, createAxiosDefaults });
    const answer = await (request.record ? write : read)(registry, request).then(
      (result) => ({ result }),
      (error) => ({ error: `${error} (status ${error.status})` }),
    );
    console.log(JSON.stringify(answer));
  }
}

main();
