// Consumer groups: their members, their lag, and why they are stuck.

import * as api from "../api.js";
import { action } from "../change.js";
import { chart, charts, trend, valuesIn } from "../chart.js";
import { div, h } from "../dom.js";
import { ago, compact, count, counted, duration, sum, word } from "../format.js";
import { href } from "../location.js";
import { badge, callout, card, figures, filter, firstSteps, gaps, heading, link, pager, table } from "../widgets.js";
import { deleteGroup, resetOffsets } from "./group_changes.js";

/** Kafka's clients commit every five seconds, and most transactions are much shorter than that. */
const STUCK_AFTER_MS = 15_000;
const TRANSACTIONS_CHECKED = 5;
/** A coordinator of transactions that hangs must not hold up the page. */
const TRANSACTIONS_TIMEOUT_MS = 1000;
/** The lag must have risen from each of these steps before now to the next. */
const RISING_STEPS = [12, 8, 4, 0];
const RISING_RECORDS_MIN = 100;

/**
 * Since when this browser has seen each partition lag at the same offset. The time of the last commit cannot tell that:
 * it is old after any quiet spell, and new if a client repeats its commit.
 * @type {Map<string, number>}
 */
let standstills = new Map();

/** @type {import("../main.js").Page} */
export async function groupsPage() {
  const listed = await api.groups();
  const history = await api.history(["METRIC_LAG"], listed.groups.map(({ group }) => group));
  const none = firstSteps("No groups yet", "A group appears when a consumer joins it:", "highwater consume first --group readers");
  return [
    heading("Groups", filter()),
    gaps(listed, history),
    card("", table(listed.groups, [
      ["Group", ({ group }) => link("groups", group)],
      ["State", stateOf],
      ["Protocol", ({ protocol }) => word(protocol)],
      ["Members", ({ members }) => count(members), "number"],
      ["Lag", ({ group }) => trend(valuesIn(history, "METRIC_LAG", group), compact), "number"],
    ], none), pager(listed.next_page_token)),
  ];
}

/** @type {import("../main.js").Page} */
export async function groupPage({ name }) {
  const [group, history, may] = await Promise.all([api.group(name), api.history(["METRIC_LAG"], [name]), api.rights({ group: name })]);
  const partitions = group.partitions.filter(({ topic }) => topic);
  const clients = new Map(group.members.map((member) => [member.member_id, nameOf(member)]));
  return [
    heading(name,
      may.has("SetOffsets") && partitions.length > 0 && action("Reset offsets", () => resetOffsets(group)),
      may.has("DeleteGroup") && action("Delete", () => deleteGroup(group), "danger")),
    div("stack", await diagnose(group, history), gaps(history)),
    figures({
      State: stateOf(group), Lag: partitions.every(({ lag }) => lag) ? count(sum(partitions.map(({ lag }) => lag))) : "unknown",
      Members: group.members.length, Coordinator: `node ${group.coordinator_node_id}`,
    }),
    charts(chart("Lag", history, compact, { records: "METRIC_LAG" })),
    card("Partitions", table(partitions, [
      ["Topic", ({ topic }) => link("topics", topic)],
      ["Partition", ({ partition }) => partition],
      ["Read by", ({ member_id }) => clients.get(member_id) ?? "nobody"],
      ["Committed", (partition) => nextRecord(partition, count(partition.committed_offset)), "number"],
      ["End", ({ high_watermark }) => count(high_watermark), "number"],
      ["Lag", ({ lag }) => h("b", {}, count(lag)), "number"],
      ["Last commit", ({ committed_at_ms }) => ago(committed_at_ms), "number"],
    ])),
    card("Members", table(group.members, [
      ["Client", (member) => [nameOf(member), " ", member.is_away && badge("warn", "away")]],
      ["Host", ({ client_host }) => client_host],
      ["Member id", ({ instance_id, member_id }) => h("code", {}, instance_id || member_id)],
      ["Partitions", ({ assignment }) => assignment?.topics.flatMap((topic) => topic.partitions).length, "number"],
    ])),
  ];
}

/** @param {Api.GroupMember} member */
const nameOf = ({ client_id, member_id }) => client_id || member_id;

/** @param {{state: Api.GroupState}} group */
function stateOf({ state }) {
  if (state === "GROUP_STATE_EMPTY") return badge("plain", "empty");
  return state === "GROUP_STATE_STABLE" ? badge("good", "stable") : badge("warn", "rebalancing");
}

/** @param {Api.GroupPartition} of @param {string} text */
function nextRecord({ topic, partition, committed_offset = "0" }, text) {
  return h("a", { href: href(["topics", topic, "records"], { partitions: partition, from: committed_offset }) }, text);
}

/** Returns what keeps a group from catching up. @param {Api.DescribeGroupResponse} group @param {Api.GetMetricHistoryResponse} history */
async function diagnose({ group, state, members, partitions }, history) {
  const lagging = partitions.filter(({ lag }) => Number(lag));
  /** @param {Api.GroupPartition} of */
  const position = (of) => [group, of.topic_id, of.partition, of.member_id, of.committed_offset].join();
  standstills = new Map(lagging.map((of) => [position(of), standstills.get(position(of)) ?? Date.now()]));
  const stuck = lagging.filter((of) => of.member_id && Date.now() - Number(standstills.get(position(of))) > STUCK_AFTER_MS);
  const failed = partitions.find(({ error }) => error);
  const passed = partitions.filter((of) => Number(of.committed_offset) < Number(of.log_start_offset));
  const unread = lagging.filter(({ member_id }) => !member_id);
  const [away, slow] = [members.find(({ is_away }) => is_away), members.find(({ giving_up }) => giving_up?.topics.length)];
  const blocker = await Promise.race([
    blockingTransaction(partitions).catch((error) => void api.asFailure(error)),
    /** @type {Promise<undefined>} */ (new Promise((resolve) => setTimeout(resolve, TRANSACTIONS_TIMEOUT_MS))),
  ]);
  const causes = [
    failed && callout("bad", `Partition ${failed.topic}-${failed.partition} cannot be read`, failed.error?.message),
    passed.length > 0 && callout("bad", `Records were deleted before the group read them, in ${counted(passed.length, "partition")}`,
      "Consumers continue where their auto.offset.reset says. A longer retention prevents this."),
    !members.length && lagging.length > 0 && callout("warn", "No consumer is running", "Start one. It continues at the committed offsets."),
    state === "GROUP_STATE_STABLE" && unread.length > 0 && callout("warn", `No member reads ${counted(unread.length, "partition")}`,
      `Subscribe to ${unread[0].topic} again, or delete its offsets.`),
    members.length > 0 && state !== "GROUP_STATE_STABLE" && callout("warn", "The group is rebalancing",
      slow ? `It waits for ${nameOf(slow)} at ${slow.client_host} to give up partitions.` : "It waits for all members to poll again."),
    away && callout("warn", `Member ${nameOf(away)} is away`, "Its partitions wait until it returns, or until its session ends."),
    blocker && callout("warn", `A transaction has been open for ${duration(blocker.age_ms)}`,
      ["Readers of committed records wait for ", link("transactions", blocker.transactional_id), "."]),
    !blocker && stuck.length > 0 && callout("warn", `No progress in ${counted(stuck.length, "partition")}`,
      ["Their consumers are connected, but commit nothing new. They may hang, or fail on ", nextRecord(stuck[0], "the next record"), "."]),
  ].filter(Boolean);
  const lags = RISING_STEPS.map((back) => valuesIn(history, "METRIC_LAG").at(-1 - back) ?? NaN);
  const isRising = lags.every((lag, index) => !index || lag > lags[index - 1]) && Number(lags.at(-1)) > RISING_RECORDS_MIN;
  if (causes.length || !isRising) return causes;
  const more = members.length < partitions.length ? `add some: up to ${count(partitions.length)} can share the work` : "add partitions";
  return callout("warn", "The lag is growing", `Records arrive faster than they are read. Make the consumers faster, or ${more}.`);
}

/** @param {Api.GroupPartition[]} partitions */
async function blockingTransaction(partitions) {
  const wanted = new Set(partitions.map(({ topic, partition }) => `${topic}-${partition}`));
  const old = (await api.transactions()).transactions.filter(({ age_ms }) => Number(age_ms) > STUCK_AFTER_MS);
  old.sort((a, b) => Number(b.age_ms) - Number(a.age_ms));
  const described = await Promise.all(old.slice(0, TRANSACTIONS_CHECKED).map((of) => api.transaction(of.transactional_id)));
  return described.find((of) => of.partitions.some(({ topic, partition }) => wanted.has(`${topic}-${partition}`)))?.transaction;
}
