// One topic: its traffic, readers, partitions and settings.

import * as api from "../api.js";
import { action } from "../change.js";
import { chart, charts } from "../chart.js";
import { h, span } from "../dom.js";
import { bytes, command, count, duration, rate, sum, word } from "../format.js";
import { badge, card, figures, gaps, heading, link, omitted, table, tabs } from "../widgets.js";
import { noRecords, recordsTab } from "./records.js";
import { addPartitions, changeSetting, deleteTopic, writeRecord } from "./topic_changes.js";

/** @type {Api.Metric[]} */
export const TRAFFIC = ["METRIC_PRODUCED_RECORDS", "METRIC_CONSUMED_RECORDS", "METRIC_PRODUCED_BYTES", "METRIC_CONSUMED_BYTES"];

/** @type {import("../main.js").Page} */
export async function topicPage({ name, tab, query, left }) {
  const [topic, may] = await Promise.all([api.topic(name), api.rights({ topic: name })]);
  const head = [
    heading(name,
      may.has("Produce") && action("Write a record", () => writeRecord(name), "primary"),
      may.has("AddPartitions") && action("Add partitions", () => addPartitions(topic)),
      may.has("DeleteTopic") && action("Delete", () => deleteTopic(topic, sizeOf(topic.partitions)), "danger")),
    tabs({ "": "Summary", records: may.has("Consume") && "Records", settings: "Settings" }),
  ];
  if (tab === "records") return [head, recordsTab(topic, query, left)];
  return [head, tab === "settings" ? settings(topic, may) : await summary(topic)];
}

/** Of one replica. Unknown while a partition has no leader. @param {Api.PartitionDescription[]} partitions */
export function sizeOf(partitions) {
  return partitions.every(({ offsets }) => offsets) ? sum(partitions.map(({ offsets }) => offsets?.size_bytes)) : undefined;
}

/** @param {Api.PartitionDescription[]} partitions */
export function replicationState(partitions) {
  if (!partitions.length || partitions.some(({ error }) => error)) return badge("bad", "unavailable");
  const replicas = partitions.flatMap((partition) => partition.replicas).filter(({ is_leaving }) => !is_leaving);
  if (replicas.some(({ quarantine_reason }) => quarantine_reason)) return badge("bad", "damaged");
  return replicas.every(({ is_in_sync }) => is_in_sync) ? badge("good", "in sync") : badge("warn", "under-replicated");
}

/** @param {Api.GetMetricHistoryResponse} history */
export function trafficCharts(history) {
  return [
    chart("Records", history, rate, { written: "METRIC_PRODUCED_RECORDS", read: "METRIC_CONSUMED_RECORDS" }),
    chart("Throughput", history, (amount) => `${bytes(amount)}/s`, { written: "METRIC_PRODUCED_BYTES", read: "METRIC_CONSUMED_BYTES" }),
  ];
}

/** @param {Api.TopicDescription} topic */
async function summary({ name, partitions, replication_factor }) {
  const [history, { lags, total }] = await Promise.all([api.history(TRAFFIC, [name]), api.lags([name])]);
  const isNew = partitions.every(({ offsets }) => offsets?.high_watermark === "0");
  return [
    figures({
      State: replicationState(partitions), Size: bytes(sizeOf(partitions)),
      Partitions: count(partitions.length), Replicas: replication_factor,
    }),
    gaps(history),
    isNew ? card("", noRecords(name)) : charts(...trafficCharts(history)),
    card("Groups that read it", table(lags, [
      ["Group", ({ group }) => link("groups", group)],
      ["Lag", ({ lag }) => count(lag), "number"],
    ], span("", "None that you may see. Start one with ", h("code", {}, command("consume", [name], { group: "readers" })))), omitted(lags, total)),
    card("Partitions", table(partitions, [
      ["Partition", ({ partition }) => partition],
      ["Replicas", ({ replicas, error }) => span("list", replicas.map(replica), error?.message)],
      ["First offset", ({ offsets }) => count(offsets?.log_start_offset), "number"],
      ["Next offset", ({ offsets }) => count(offsets?.high_watermark), "number"],
      ["Held back", ({ offsets }) => count(offsets?.held_back), "number"],
      ["Size", ({ offsets }) => bytes(offsets?.size_bytes), "number"],
    ])),
  ];
}

/** @param {Api.ReplicaDescription} described */
function replica({ node_id, is_leader, is_in_sync, is_reachable, is_leaving, quarantine_reason }) {
  const node = `node ${node_id}`;
  if (quarantine_reason || !is_reachable) return badge("bad", `${node} is ${is_reachable ? "damaged" : "unreachable"}`);
  if (is_leader) return badge("good", `${node} leads`);
  return is_in_sync && !is_leaving ? badge("plain", node) : badge("warn", `${node} is ${is_leaving ? "leaving" : "behind"}`);
}

/** @param {Api.TopicDescription} topic @param {Set<string>} may */
function settings(topic, may) {
  return card("", table(topic.configs, [
    ["Setting", ({ name }) => h("code", {}, name)],
    ["Value", (setting) => span("list", h("code", {}, setting.value), span("muted", inUnits(setting)))],
    ["Source", ({ source }) => (source === "CONFIG_SOURCE_DEFAULT" ? span("muted", "default") : badge("plain", word(source)))],
    ["", (setting) => may.has("AlterTopicSettings") && action("Change", () => changeSetting(topic, setting), "small"), "number"],
  ]));
}

/** @param {Api.ConfigEntry} setting */
function inUnits({ name, value }) {
  const format = (name.endsWith(".ms") && duration) || (name.endsWith(".bytes") && bytes);
  if (!format || !Number(value)) return "";
  return value === "-1" || !Number.isSafeInteger(Number(value)) ? "no limit" : format(value);
}
