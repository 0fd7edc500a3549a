// The changes that write a record: a new one, a copy of one that is shown, or a tombstone for its key.

import { Failure, send } from "../api.js";
import { action, lines, pairs } from "../change.js";
import { jsonLine } from "../export.js";
import { command, quoted } from "../format.js";
import { choice, field } from "../widgets.js";
import { historyLink, isKeyed } from "./keys.js";

/** @import { Change, Values } from "../change.js" */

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

/** @param {Api.TopicDescription} topic @returns {Change} */
export const writeRecord = (topic) => ({
  title: "Write record",
  effect: `All consumers of ${topic.name} will get it.`,
  fields: [
    field("Key", "key", { placeholder: "none" }),
    choice("Kind", "kind", [["value", "with a value"], ["tombstone", "tombstone: a key without a value"]]),
    field("Value", "value", { rows: 5 }),
    field("Headers, one on each line", "headers", { rows: 2, placeholder: "name=value" }),
    !isKeyed(topic) && field("Partition", "partition", { type: "number", min: 0, placeholder: "by the key" }),
  ],
  command({ key, kind, value, headers, partition }) {
    const input = kind === "tombstone" ? jsonLine({ headers: [] }) : value;
    const options = { format: kind === "tombstone" ? "json" : "raw", key, header: lines(headers), partition };
    return `printf %s ${quoted(input)} | ${command("produce", [topic.name], options)}`;
  },
  async run({ key, kind, value, headers, partition }) {
    if (kind === "tombstone" && (value || !key)) throw new Failure(400, "A tombstone has a key, and no value");
    return write(topic.name, {
      key: key || undefined,
      value: kind === "tombstone" ? undefined : value,
      headers: pairs(headers),
      partition: partition ? Number(partition) : undefined,
    });
  },
});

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
