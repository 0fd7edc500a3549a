// Explains why a consumer group does not catch up. Each cause has a function that returns its callout, if it applies.

import * as api from "../api.js";
import { valuesIn } from "../chart.js";
import { h } from "../dom.js";
import { count, counted, duration } from "../format.js";
import { href } from "../location.js";
import { callout, link } from "../widgets.js";

/** @typedef {Api.DescribeGroupResponse} Group */

/** Most transactions are much shorter. */
const LONG_TRANSACTION_MS = 15_000;
/** Each one costs a request at every refresh. */
const TRANSACTIONS_CHECKED = 5;
/** A coordinator of transactions that hangs must not hold up the page. */
const TRANSACTIONS_TIMEOUT_MS = 1000;
/** The lag must have risen from each of these steps before now to the next. */
const RISING_STEPS = [12, 8, 4, 0];
const RISING_RECORDS_MIN = 100;

/** Returns the causes, the most serious first. @param {Group} group @param {Api.GetMetricHistoryResponse} history */
export async function diagnose(group, history) {
  const lagging = group.partitions.filter(({ lag }) => Number(lag));
  const crashing = group.partitions.filter(({ stall }) => stall?.is_crash_loop);
  const stuck = group.partitions.filter(({ stall }) => stall && !stall.is_crash_loop);
  const blocker = await Promise.race([
    blockingTransaction(group).catch((error) => void api.asFailure(error)),
    /** @type {Promise<undefined>} */ (new Promise((resolve) => setTimeout(resolve, TRANSACTIONS_TIMEOUT_MS))),
  ]);
  const causes = [
    unreadablePartition(group),
    deletedRecords(group),
    crashLoop(crashing) ?? noConsumer(group, lagging),
    unreadPartitions(group, lagging),
    rebalance(group),
    awayMember(group),
    blocker ? openTransaction(blocker) : noProgress(stuck),
  ].filter(Boolean);
  return causes.length === 0 && isRising(history) ? growingLag(group) : causes;
}

/** @param {Api.GroupMember} member */
export const nameOf = ({ client_id, member_id }) => client_id || member_id;

/** Links to the record that the group reads next. @param {Api.GroupPartition} of @param {string} text */
export function nextRecord({ topic, partition, committed_offset: from = "0" }, text) {
  return h("a", { href: href(["topics", topic, "records"], { partitions: partition, from }) }, text);
}

/** Returns the oldest long transaction in a partition of the group. @param {Group} group */
async function blockingTransaction(group) {
  /** @param {{topic: string, partition: number}} of */
  const key = ({ topic, partition }) => `${topic}-${partition}`;
  const wanted = new Set(group.partitions.map(key));
  const { transactions } = await api.transactions();
  const long = transactions.filter(({ age_ms }) => Number(age_ms) > LONG_TRANSACTION_MS);
  const oldest = long.sort((a, b) => Number(b.age_ms) - Number(a.age_ms)).slice(0, TRANSACTIONS_CHECKED);
  const described = await Promise.all(oldest.map(({ transactional_id }) => api.transaction(transactional_id)));
  return described.find(({ partitions }) => partitions.some((of) => wanted.has(key(of))))?.transaction;
}

/** @param {Group} group */
function unreadablePartition({ partitions }) {
  const failed = partitions.find(({ error }) => error);
  if (!failed) return undefined;
  return callout("bad", `Partition ${failed.topic}-${failed.partition} cannot be read`, failed.error?.message);
}

/** @param {Group} group */
function deletedRecords({ partitions }) {
  const passed = partitions.filter((of) => Number(of.committed_offset) < Number(of.log_start_offset));
  if (!passed.length) return undefined;
  return callout("bad", `Records were deleted before the group read them, in ${counted(passed.length, "partition")}`,
    "Consumers continue where their auto.offset.reset says. A longer retention prevents this.");
}

/** @param {Group} group @param {Api.GroupPartition[]} lagging */
function noConsumer({ members }, lagging) {
  if (members.length || !lagging.length) return undefined;
  return callout("warn", "No consumer is running", "Start one. It continues at the committed offsets.");
}

/** @param {Group} group @param {Api.GroupPartition[]} lagging */
function unreadPartitions({ state }, lagging) {
  const unread = lagging.filter(({ member_id }) => !member_id);
  if (state !== "GROUP_STATE_STABLE" || !unread.length) return undefined;
  return callout("warn", `No member reads ${counted(unread.length, "partition")}`,
    `Subscribe to ${unread[0].topic} again, or delete its offsets.`);
}

/** @param {Group} group */
function rebalance({ state, members }) {
  if (state === "GROUP_STATE_STABLE" || !members.length) return undefined;
  const slow = members.find(({ giving_up }) => giving_up?.topics.length);
  const awaited = slow ? `${nameOf(slow)} at ${slow.client_host} to give up partitions` : "all members to poll again";
  return callout("warn", "The group is rebalancing", `It waits for ${awaited}.`);
}

/** @param {Group} group */
function awayMember({ members }) {
  const away = members.find(({ is_away }) => is_away);
  if (!away) return undefined;
  return callout("warn", `Member ${nameOf(away)} is away`,
    "Its partitions wait until it returns, or until its session ends.");
}

/** @param {Api.TransactionSummary} transaction */
function openTransaction({ transactional_id, age_ms }) {
  return callout("warn", `A transaction has been open for ${duration(age_ms)}`,
    ["Readers of committed records wait for ", link("transactions", transactional_id), "."]);
}

/** @param {Api.GroupPartition[]} crashing */
function crashLoop(crashing) {
  if (!crashing.length) return undefined;
  const [{ topic, partition, stall }] = crashing;
  return callout("bad", `Consumers restart without progress in ${counted(crashing.length, "partition")}`, [
    `In ${topic}-${partition}, the offset has not moved for ${duration(stall?.duration_ms)}, through ` +
      `${counted(stall?.restarts, "restart")}. They probably fail on `,
    nextRecord(crashing[0], "the next record"),
    ", or one soon after it.",
  ]);
}

/** @param {Api.GroupPartition[]} stuck */
function noProgress(stuck) {
  if (!stuck.length) return undefined;
  return callout("warn", `No progress in ${counted(stuck.length, "partition")}`, [
    `Their consumers are connected, but have committed nothing new for ${duration(stuck[0].stall?.duration_ms)}. ` +
      "They may hang, or fail on ",
    nextRecord(stuck[0], "the next record"),
    ".",
  ]);
}

/** @param {Api.GetMetricHistoryResponse} history */
function isRising(history) {
  const lags = RISING_STEPS.map((back) => valuesIn(history, "METRIC_LAG").at(-1 - back) ?? NaN);
  const hasAlwaysRisen = lags.every((lag, index) => index === 0 || lag > lags[index - 1]);
  return hasAlwaysRisen && Number(lags.at(-1)) > RISING_RECORDS_MIN;
}

/** @param {Group} group */
function growingLag({ members, partitions }) {
  const hasRoomForMembers = members.length < partitions.length;
  const more = hasRoomForMembers ? `add some: up to ${count(partitions.length)} can share the work` : "add partitions";
  return callout("warn", "The lag is growing",
    `Records arrive faster than they are read. Make the consumers faster, or ${more}.`);
}
