// One topic: its traffic, readers, partitions and settings.

import * as api from "../api.js";
import { action } from "../change.js";
import { chart, charts, sampled } from "../chart.js";
import { h, span } from "../dom.js";
import { bytes, command, count, duration, rate, sum, word } from "../format.js";
import { badge, card, figures, gaps, heading, link, omitted, table, tabs, unlessUnknown } from "../widgets.js";
import { isKeyed } from "./keys.js";
import { recordActions, writeRecord } from "./record_changes.js";
import { isAvailable, isUnwritten, noRecords, recordsTab } from "./records.js";
import { schemasTab } from "./schemas.js";
import { addPartitions, changeSetting, deleteTopic } from "./topic_changes.js";

/** @type {Api.Metric[]} */
export const TRAFFIC = [
  "METRIC_PRODUCED_RECORDS", "METRIC_CONSUMED_RECORDS", "METRIC_PRODUCED_BYTES", "METRIC_CONSUMED_BYTES",
];

/** @type {import("../main.js").Page} */
export async function topicPage({ name, tab, query, left, may: mayAnywhere }) {
  const [topic, may] = await Promise.all([api.topic(name), api.rights({ topic: name })]);
  const head = [
    heading(name,
      may.has("Produce") && action("Write a record", () => writeRecord(topic, may), "primary"),
      may.has("AddPartitions") && !isKeyed(topic) && action("Add partitions", () => addPartitions(topic)),
      may.has("DeleteTopic") && action("Delete", () => deleteTopic(topic, sizeOf(topic.partitions)), "danger")),
    tabs({ "": "Summary", records: may.has("Consume") && "Records", schemas: "Schemas", settings: "Settings" }),
  ];
  if (tab === "records") {
    return [head, recordsTab(topic, query, left, (record) => recordActions(topic, record, may, mayAnywhere))];
  }
  if (tab === "schemas") return [head, await schemasTab(name)];
  return [head, tab === "settings" ? settings(topic, may) : await summary(topic)];
}

/** Of one replica. Unknown while a partition has no leader. @param {Api.PartitionDescription[]} partitions */
export function sizeOf(partitions) {
  if (partitions.some(({ offsets }) => !offsets)) return undefined;
  return sum(partitions.map(({ offsets }) => offsets?.size_bytes));
}

/** @param {Api.PartitionDescription[]} partitions */
export function replicationState(partitions) {
  if (!partitions.length || !partitions.every(isAvailable)) return badge("bad", "unavailable");
  const replicas = partitions.flatMap((partition) => partition.replicas).filter(({ is_leaving }) => !is_leaving);
  if (replicas.some(({ quarantine_reason }) => quarantine_reason)) return badge("bad", "damaged");
  return replicas.every(({ is_in_sync }) => is_in_sync) ? badge("good", "in sync") : badge("warn", "under-replicated");
}

/** @param {Api.GetMetricHistoryResponse} history */
export function trafficCharts(history) {
  /** @param {number} amount */
  const byteRate = (amount) => `${bytes(amount)}/s`;
  return [
    chart("Records", history, rate, { written: "METRIC_PRODUCED_RECORDS", read: "METRIC_CONSUMED_RECORDS" }),
    chart("Throughput", history, byteRate, { written: "METRIC_PRODUCED_BYTES", read: "METRIC_CONSUMED_BYTES" }),
  ];
}

/** @param {Api.TopicDescription} topic */
async function summary(topic) {
  const { name, partitions, replication_factor } = topic;
  const [history, lags] = await Promise.all([api.history(TRAFFIC, [name]), api.lags([name])]);
  return [
    figures({
      State: replicationState(partitions),
      Kind: isKeyed(topic) && "keyed",
      Queue: Boolean(topic.queue) && topic.queue,
      Size: bytes(sizeOf(partitions)),
      Partitions: [count(partitions.length), isKeyed(topic) && span("muted", " fixed")],
      Replicas: replication_factor,
    }),
    gaps(history, lags),
    isUnwritten(partitions) ? card("", noRecords(name)) : charts(...trafficCharts(history)),
    readerCard(name, lags),
    partitionCard(partitions),
  ];
}

/** @param {string} topic @param {Api.ListLagsResponse} listed */
function readerCard(topic, listed) {
  const { lags, total } = listed;
  const start = command("consume", [topic], { group: "readers" });
  const groups = table(lags, [
    ["Group", ({ group }) => link("groups", group)],
    ["Lag", ({ lag }) => sampled(listed, count)(Number(lag)), "number"],
  ], unlessUnknown(listed, span("", "None that you may see. Start one with ", h("code", {}, start))));
  return card("Groups that read it", groups, omitted(lags, total));
}

/** @param {Api.PartitionDescription[]} partitions */
function partitionCard(partitions) {
  return card("Partitions", table(partitions, [
    ["Partition", ({ partition }) => partition],
    ["Replicas", (partition) => span("list", partition.replicas.map(replica), problemOf(partition))],
    ["First offset", ({ offsets }) => count(offsets?.log_start_offset), "number"],
    ["Next offset", ({ offsets }) => count(offsets?.high_watermark), "number"],
    ["Held back", ({ offsets }) => count(offsets?.held_back), "number"],
    ["Size", ({ offsets }) => bytes(offsets?.size_bytes), "number"],
  ]));
}

/** @param {Api.PartitionDescription} partition */
function problemOf(partition) {
  return !isAvailable(partition) && (partition.error?.message ?? "without a majority, it takes no records");
}

/** @param {Api.ReplicaDescription} described */
function replica({ node_id, is_leader, is_in_sync, is_reachable, is_leaving, quarantine_reason }) {
  const node = `node ${node_id}`;
  if (!is_reachable) return badge("bad", `${node} is unreachable`);
  if (quarantine_reason) return badge("bad", `${node} is damaged`);
  if (is_leader) return badge("good", `${node} leads`);
  if (is_leaving) return badge("warn", `${node} is leaving`);
  return is_in_sync ? badge("plain", node) : badge("warn", `${node} is behind`);
}

/** @param {Api.TopicDescription} topic @param {Set<string>} may */
function settings(topic, may) {
  /** @param {Api.ConfigEntry} setting */
  const mayChange = ({ name }) => may.has("AlterTopicSettings") && name !== "keyed";
  return card("", table(topic.configs, [
    ["Setting", ({ name }) => h("code", {}, name)],
    ["Value", (setting) => span("list", h("code", {}, setting.value), span("muted", inUnits(setting)))],
    ["Source", sourceOf],
    ["", (setting) => mayChange(setting) && action("Change", () => changeSetting(topic, setting), "small"), "number"],
  ]));
}

/** @param {Api.ConfigEntry} setting */
function sourceOf({ source }) {
  return source === "CONFIG_SOURCE_DEFAULT" ? span("muted", "default") : badge("plain", word(source));
}

/** @param {Api.ConfigEntry} setting */
function inUnits({ name, value }) {
  const isTime = name.endsWith(".ms");
  const hasUnit = isTime || name.endsWith(".bytes");
  if (!hasUnit || !Number(value)) return "";
  // Kafka's settings say "no limit" with -1 or with the largest integer of 64 bits.
  if (value === "-1" || !Number.isSafeInteger(Number(value))) return "no limit";
  return isTime ? duration(value) : bytes(value);
}
