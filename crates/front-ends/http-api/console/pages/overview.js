// Is the cluster healthy, and if not, what is to be done?

import * as api from "../api.js";
import { chart, charts, sampled, valuesIn } from "../chart.js";
import { div, h, span } from "../dom.js";
import { ago, bytes, compact, count, counted, duration, rate, word } from "../format.js";
import { badge, callout, card, gaps, heading, link, table, unlessUnknown } from "../widgets.js";
import { MESSAGE_RATES } from "./queues.js";
import { noTopics } from "./topics.js";
import { TRAFFIC, trafficCharts } from "./topic.js";

const LAGS_SHOWN = 5;
/** @type {Api.Metric[]} */
const METRICS = [
  ...TRAFFIC, "METRIC_PRODUCE_P50_MS", "METRIC_PRODUCE_P99_MS", "METRIC_LAG",
  "METRIC_WAITING_MESSAGES", "METRIC_HELD_MESSAGES", "METRIC_DISK_USED_PERCENT", "METRIC_STORED_BYTES",
  ...Object.values(MESSAGE_RATES),
];
/** The name of the series that cover the whole cluster. */
const CLUSTER = "";

/** @type {import("../main.js").Page} */
export async function overviewPage({ may }) {
  if (!may.has("DescribeCluster")) return limitedOverview();
  const [health, history, lags] = await Promise.all([api.health(), api.history(METRICS, [CLUSTER]), api.lags([])]);
  const status = /** @type {Api.GetClusterStatusResponse} */ (health.status);
  const moves = status.reassignments ? (await api.moves()).reassignments : [];
  return [
    heading(status.cluster_name ? `Overview of ${status.cluster_name}` : "Overview"),
    div("stack",
      !health.problems.length && allIsWell(status),
      health.problems.map(({ message, next }) => callout("bad", message, withCommands(next))),
      health.notices.map(({ message, next }) => callout("warn", message, withCommands(next))),
      status.balancing?.activities.map((activity) => callout("plain", "Balancer", withCommands(activity))),
      gaps(history, lags)),
    !status.topics && card("", div("empty", noTopics())),
    clusterCharts(history),
    nodeCard(status),
    status.backup && backupCard(status.backup),
    moves.length > 0 && moveCard(moves),
    lagCard(lags),
  ];
}

async function limitedOverview() {
  const lags = await api.lags([]);
  const advice = "The health of the cluster and its nodes need the right to describe the cluster.";
  const scope = callout("plain", "You see your own topics, groups and queues", advice);
  return [heading("Overview"), scope, gaps(lags), lagCard(lags)];
}

/** @param {Api.GetClusterStatusResponse} status */
function allIsWell({ partitions, nodes }) {
  const size = `${counted(partitions, "partition")} on ${counted(nodes.length, "node")}.`;
  return callout("good", "The cluster is healthy", partitions > 0 && `${size} All replicas are in sync.`);
}

/** @param {Api.GetMetricHistoryResponse} history */
function clusterCharts(history) {
  const fullest = valuesIn(history, "METRIC_DISK_USED_PERCENT").at(-1);
  const diskTitle = fullest ? `Disk, the fullest at ${count(fullest)}%` : "Disk";
  return charts(
    ...trafficCharts(history),
    chart("Write latency", history, duration, { median: "METRIC_PRODUCE_P50_MS", p99: "METRIC_PRODUCE_P99_MS" }),
    chart("Lag of all groups", history, compact, { records: "METRIC_LAG" }),
    chart("Messages in queues", history, compact, { waiting: "METRIC_WAITING_MESSAGES", held: "METRIC_HELD_MESSAGES" }),
    chart(diskTitle, history, bytes, { "in all replicas": "METRIC_STORED_BYTES" }),
    chart("Message rates of queues", history, rate, MESSAGE_RATES));
}

/** @param {string} advice - From the node, with commands in backticks. */
const withCommands = (advice) => advice.split("`").map((part, index) => (index % 2 ? h("code", {}, part) : part));

/** @param {Api.GetClusterStatusResponse} status */
function nodeCard({ nodes, controller_node_id }) {
  return card("Nodes", table(nodes, [
    ["Node", ({ node_id }) => [h("b", {}, node_id), node_id === controller_node_id && span("muted", " controller")]],
    ["State", nodeState],
    ["Address", ({ address, rack }) => [address, rack && span("muted", ` ${rack}`)]],
    ["Leads", ({ report }) => count(report?.leaders), "number"],
    ["Replicas", ({ replicas }) => count(replicas), "number"],
    ["Data", ({ report }) => bytes(report?.data_bytes), "number"],
    ["Disk free", ({ report }) => bytes(report?.disk_free_bytes), "number"],
    ["Version", ({ report }) => report?.server_version],
    ["Up for", ({ report }) => duration(report?.uptime_ms), "number"],
  ]));
}

/** @param {Api.NodeStatus} node */
function nodeState({ report, mode }) {
  if (!report) return badge("bad", "unreachable");
  if (report.read_only_reason) return badge("bad", "read only");
  return mode === "NODE_MODE_ACTIVE" ? badge("good", "up") : badge("warn", word(mode));
}

/** @param {Api.BackupStatus} backup */
function backupCard(backup) {
  const none = backup.interval_ms ? "none yet" : "backup is off";
  return card("Backup", table([backup], [
    ["Bucket", ({ bucket }) => bucket],
    ["Newest restore point", ({ newest, age_ms }) => (newest ? `${duration(age_ms)} old` : none)],
    ["To upload", ({ backlog_bytes }) => bytes(backlog_bytes), "number"],
    ["Only in the bucket", ({ cold_bytes }) => bytes(cold_bytes), "number"],
  ]));
}

/** @param {Api.Reassignment[]} moves */
function moveCard(moves) {
  return card("Moves in progress", table(moves, [
    ["Topic", ({ topic }) => link("topics", topic)],
    ["Partition", ({ partition }) => partition, "number"],
    ["Nodes", (move) => `${move.previous_node_ids.join(", ")} → ${move.replica_node_ids.join(", ")}`],
    ["Size", ({ size_bytes }) => bytes(size_bytes), "number"],
    ["Began", ({ started_at_ms }) => ago(started_at_ms), "number"],
    ["Waits for", ({ waits_for }) => waits_for],
  ]));
}

/** @param {Api.ListLagsResponse} listed */
function lagCard(listed) {
  const { lags, errors } = listed;
  return lags.length + errors.length > 0 && card("Highest lags", table(lags.slice(0, LAGS_SHOWN), [
    ["Group", ({ group }) => link("groups", group)],
    ["Topic", ({ topic }) => link("topics", topic)],
    ["Lag", ({ lag }) => sampled(listed, count)(Number(lag)), "number"],
  ], unlessUnknown(listed, "None.")));
}
