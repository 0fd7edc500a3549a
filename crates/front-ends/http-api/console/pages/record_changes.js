// The changes that write a record: a new one, a copy of one that is shown, or a tombstone for its key.

import { Failure, send } from "../api.js";
import { action, lines, pairs } from "../change.js";
import { div } from "../dom.js";
import { jsonLine } from "../export.js";
import { command, quoted } from "../format.js";
import { callout, choice, field } from "../widgets.js";
import { encode, encodingsOf, jsonMember } from "./encodings.js";
import { historyLink, isKeyed } from "./keys.js";

/** @import { Change, Values } from "../change.js" */
/** @import { Encoding } from "./encodings.js" */

const EXAMPLE_CHARACTERS_MAX = 300;

/**
 * Returns the buttons below a record.
 * @param {Api.TopicDescription} topic @param {Api.HttpRecord} record
 * @param {Set<string>} may - On this topic. @param {Set<string>} mayAnywhere
 */
export function recordActions(topic, record, may, mayAnywhere) {
  const mayWrite = may.has("Produce");
  const hasKey = (record.key ?? record.key_base64) !== undefined;
  const hasValue = (record.value ?? record.value_base64) !== undefined;
  const target = mayWrite ? topic.name : "";
  return [
    historyLink(topic, record),
    mayAnywhere.has("Produce") && action("Send again", () => sendAgain(topic.name, record, target), "small"),
    mayWrite && hasKey && hasValue && action("Write a tombstone", () => tombstone(topic, record), "small danger"),
  ];
}

/** @param {Api.TopicDescription} topic @param {Set<string>} may @returns {Promise<Change>} */
export async function writeRecord(topic, may) {
  const { key: keys, value: values, example, problem } = await encodingsOf(topic.name, may.has("Consume"));
  /** @param {Values} typed */
  const chosen = ({ key_encoding, value_encoding }) => [
    keys.find(({ name }) => name === key_encoding) ?? keys[0],
    values.find(({ name }) => name === value_encoding) ?? values[0],
  ];
  /** @param {Encoding[]} encodings @returns {[string, string][]} */
  const options = (encodings) => encodings.map(({ name, title }) => [name, title]);
  return {
    title: "Write record",
    effect: `All consumers of ${topic.name} will get it.${values.length > 1 ? " For a schema, type JSON." : ""}`,
    fields: [
      problem !== false && callout("warn", "It is unknown whether this topic has a schema", problem),
      div("side-by-side",
        field("Key", "key", { placeholder: "none" }),
        choice("Encode the key as", "key_encoding", options(keys))),
      div("side-by-side",
        choice("Kind", "kind", [["value", "with a value"], ["tombstone", "tombstone: a key without a value"]]),
        !isKeyed(topic) && field("Partition", "partition", { type: "number", min: 0, placeholder: "by the key" })),
      values.length > 1 && choice("Encode the value as", "value_encoding", options(values)),
      values.some(({ schema }) => schema?.format === "PROTOBUF") &&
        field("Protobuf message", "message", { placeholder: "the first in the schema" }),
      field("Value", "value", { rows: 4, placeholder: example?.slice(0, EXAMPLE_CHARACTERS_MAX) }),
      field("Headers, one on each line", "headers", { rows: 2, placeholder: "name=value" }),
    ],
    command: (typed) => writeCommand(topic.name, typed, chosen(typed)),
    async run(typed) {
      const { key, kind, value, message, headers, partition } = typed;
      const [keyEncoding, valueEncoding] = chosen(typed);
      if (kind === "tombstone" && (value || !key)) throw new Failure(400, "A tombstone has a key, and no value");
      return write(topic.name, {
        ...(key ? await encode("key", keyEncoding, key) : {}),
        ...(kind === "tombstone" ? {} : await encode("value", valueEncoding, value, message)),
        headers: pairs(headers),
        partition: partition ? Number(partition) : undefined,
      });
    },
  };
}

/** @param {string} topic @param {Values} typed @param {Encoding[]} encodings - Of the key and the value. */
function writeCommand(topic, { key, kind, value, message, headers, partition }, [keyEncoding, valueEncoding]) {
  const rest = { header: lines(headers), partition };
  const isTombstone = kind === "tombstone";
  if (!isTombstone && !valueEncoding.schema && (!key || keyEncoding.name === "text")) {
    return `printf %s ${quoted(value)} | ${command("produce", [topic], { format: "raw", key, ...rest })}`;
  }
  const members = [
    key && jsonMember("key", keyEncoding, key),
    isTombstone ? '"value":null' : jsonMember("value", valueEncoding, value),
  ];
  const [ofKey, ofValue] = [key ? keyEncoding.schema : undefined, isTombstone ? undefined : valueEncoding.schema];
  const schemas = {
    ...(ofKey && { "key-schema": ofKey.subject, "key-schema-version": `${ofKey.version}` }),
    ...(ofValue && { schema: ofValue.subject, "schema-version": `${ofValue.version}`, message }),
  };
  const line = `{${members.filter(Boolean).join()}}`;
  return `printf %s ${quoted(line)} | ${command("produce", [topic], { format: "json", ...schemas, ...rest })}`;
}

/** @param {string} source @param {Api.HttpRecord} record @param {string} target @returns {Change} */
function sendAgain(source, { partition, offset, key, key_base64, value, value_base64, headers }, target) {
  // In its own topic, the copy follows the original, however its producer chose the partition.
  /** @param {Values} values */
  const copy = ({ topic }) =>
    ({ partition: topic === source ? partition : undefined, key, key_base64, value, value_base64, headers });
  return {
    title: "Send again",
    effect: `This writes the key, the value and the headers of offset ${offset} as a new record, with the time of ` +
      "now. All consumers of the topic will get it, and it becomes the newest value of its key.",
    fields: [field("Topic", "topic", { value: target, required: true })],
    command: (values) => produceCommand(values.topic || "TOPIC", copy(values)),
    run: (values) => write(values.topic, copy(values)),
  };
}

/** @param {Api.TopicDescription} topic @param {Api.HttpRecord} record @returns {Change} */
function tombstone({ name, configs }, { partition, key, key_base64 }) {
  const record = { partition, key, key_base64, headers: [] };
  const isCompacted = configs.some((setting) => setting.name === "cleanup.policy" && setting.value.includes("compact"));
  const outcome = isCompacted
    ? "Compaction will then delete the key's values in that partition for good."
    : "The topic is not compacted, so the key's values stay.";
  return {
    title: "Write tombstone",
    effect: `This writes the key without a value to partition ${partition} of ${name}. ${outcome}`,
    isDestructive: true,
    command: () => produceCommand(name, record),
    run: () => write(name, record),
  };
}

/** @param {string} topic @param {Api.HttpRecord} record */
const produceCommand = (topic, record) =>
  `printf %s ${quoted(jsonLine(record))} | ${command("produce", [topic], { format: "json" })}`;

/** @param {string} topic @param {Api.HttpRecord} record */
async function write(topic, record) {
  /** @type {Api.WriteRecordsResponse} */
  const { records: [written] } = await send("POST", ["topics", topic, "records"], { records: [record] });
  return `Written to partition ${written.partition} at offset ${written.offset}.`;
}
