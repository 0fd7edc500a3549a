// The changes to groups. A reset sets exactly the offsets that its preview has shown.

import * as api from "../api.js";
import { div, update } from "../dom.js";
import { command, count, counted } from "../format.js";
import { href } from "../location.js";
import { callout, choice, field, table } from "../widgets.js";
import { withZone } from "../zone.js";

/** @import { Change, Values } from "../change.js" */
/**
 * @typedef {object} Step - The change of one offset.
 * @property {string} topic
 * @property {string} topic_id
 * @property {number} partition
 * @property {bigint} [from] - Absent if the group has no offset in the partition.
 * @property {bigint} to
 * @property {bigint} stable - The first offset that an open transaction holds back, or else the end of the log.
 */
/**
 * @typedef {{kind: "earliest" | "latest"}
 *   | {kind: "offset", offset: bigint}
 *   | {kind: "shift", by: bigint}
 *   | {kind: "time", timestamp_ms: string}} Position
 */

/** @param {Api.DescribeGroupResponse} described @returns {Change} */
export const deleteGroup = ({ group, partitions }) => ({
  title: "Delete group",
  effect: `This deletes ${group} with its offsets in ${counted(partitions.length, "partition")}. ` +
    "If its consumers return, they will skip records or read them again.",
  isDestructive: true,
  command: () => command("group delete", [group]),
  run: () => api.send("DELETE", ["groups", group]).then(() => `Deleted ${group}.`),
  next: () => href(["groups"]),
});

/** @param {string} group @param {Api.GroupMember} member @returns {Change} */
export const removeMember = (group, { member_id, instance_id }) => ({
  title: "Remove member",
  effect: `The other members get the partitions of ${instance_id || member_id} at once. ` +
    "If it still runs, it joins again, and the records that it has not committed are processed twice.",
  isDestructive: true,
  command: () => command("group remove-member", [group, member_id]),
  run: () => api.send("DELETE", ["groups", group, "members", member_id]).then(() => "Removed the member."),
});

/** @param {string} group @param {string[]} topics @returns {Change} */
export function resetOffsets(group, topics) {
  /** @type {Step[]} */
  let steps = [];
  return {
    title: "Reset offsets",
    effect: `The consumers of ${group} will skip records or read them again. ` +
      "Nothing changes before you have seen a preview.",
    isDestructive: true,
    fields: [
      field("New position", "to", {
        required: true,
        placeholder: "earliest, latest, an offset, +1, -100, -1h or 2026-05-01T12:00",
      }),
      choice("Topic", "topic", topics.map((topic) => [topic, topic])),
      field("Partition", "partition", { type: "number", min: 0, placeholder: "all" }),
    ],
    command: ({ to, topic, partition }) =>
      command("group reset", [group], { to: withZone(to) || "POSITION", topic, partition, execute: true }),
    async preview(values) {
      const [current, topic] = await Promise.all([api.group(group), api.topic(values.topic)]);
      steps = await plan(current, topic, values);
      const skipsOpenTransaction = steps.some(({ to, stable }) => to > stable);
      return div("stack",
        current.members.length > 0 && callout("warn", "Stop the consumers of this group first"),
        skipsOpenTransaction && callout("warn", "This skips records of an open transaction",
          "If it commits, the group may get only a part of it."),
        stepTable(steps));
    },
    run: () => carryOut(group, steps),
  };
}

/**
 * As on the command line, a shift stops at the ends of the log, and leaves out the partitions without an offset.
 * @param {Api.DescribeGroupResponse} group @param {Api.TopicDescription} described @param {Values} values
 * @returns {Promise<Step[]>}
 */
async function plan(group, { name: topic, topic_id, partitions }, { to: typed, partition: only }) {
  const chosen = partitions.filter(({ partition }) => !only || partition === Number(only));
  if (!chosen.length) throw new api.Failure(400, `Topic ${topic} has no partition ${only}`);
  const position = await parsePosition(withZone(typed));
  const atTime = position.kind === "time" ? await offsetsAt(topic, chosen, position.timestamp_ms) : [];
  const committed = committedOffsets(group, topic);
  return chosen.flatMap(({ partition, offsets, error }, index) => {
    const failure = error ?? atTime[index]?.error;
    if (failure || !offsets) throw new api.Failure(503, failure?.message ?? `Partition ${partition} has no leader`);
    const first = BigInt(offsets.log_start_offset);
    const end = BigInt(offsets.high_watermark);
    if (position.kind === "offset" && position.offset > end) {
      throw new api.Failure(400, `Partition ${partition} ends at offset ${end}`);
    }
    const from = committed.get(partition);
    const wanted = offsetFor(position, { first, end, from, atTime: atTime[index]?.found?.offset });
    if (wanted === undefined) return [];
    const stable = end - BigInt(offsets.held_back);
    return { topic, topic_id, partition, from, to: clamp(wanted, first, end), stable };
  });
}

/** @param {string} text @returns {Promise<Position>} */
async function parsePosition(text) {
  if (text === "earliest" || text === "latest") return { kind: text };
  // A longer number is milliseconds since 1970.
  if (/^\d{1,12}$/.test(text)) return { kind: "offset", offset: BigInt(text) };
  if (/^[+-]\d+$/.test(text)) return { kind: "shift", by: BigInt(text) };
  const { timestamp_ms } = await api.time(text);
  return { kind: "time", timestamp_ms: timestamp_ms.startsWith("-") ? "0" : timestamp_ms };
}

/** @param {string} topic @param {Api.PartitionDescription[]} partitions @param {string} timestamp_ms */
async function offsetsAt(topic, partitions, timestamp_ms) {
  const { results } = await api.offsets(topic, partitions.map(({ partition }) => ({ partition, timestamp_ms })));
  return results;
}

/** @param {Api.DescribeGroupResponse} group @param {string} topic @returns {Map<number, bigint | undefined>} */
function committedOffsets({ partitions }, topic) {
  const ofTopic = partitions.filter((of) => of.topic === topic);
  return new Map(ofTopic.map(({ partition, committed_offset: at }) => [partition, at ? BigInt(at) : undefined]));
}

/**
 * Returns nothing for a shift that has no offset to start from.
 * @param {Position} position @param {{first: bigint, end: bigint, from?: bigint, atTime?: string}} offsets
 */
function offsetFor(position, { first, end, from, atTime }) {
  switch (position.kind) {
    case "earliest": return first;
    case "latest": return end;
    case "offset": return position.offset;
    case "shift": return from === undefined ? undefined : from + position.by;
    case "time": return BigInt(atTime ?? end);
  }
}

/** @param {bigint} offset @param {bigint} first @param {bigint} end - Inclusive. */
function clamp(offset, first, end) {
  if (offset < first) return first;
  return offset > end ? end : offset;
}

/** @param {string} group @param {Step[]} steps */
async function carryOut(group, steps) {
  const offsets = steps.map(({ topic, topic_id, partition, to }) => ({ topic, topic_id, partition, offset: `${to}` }));
  /** @type {Api.ResetOffsetsResponse} */
  const { results } = await api.send("POST", ["groups", group, "reset-offsets"], { offsets });
  const errors = results.flatMap(({ error }) => error ?? []);
  if (errors.length) {
    throw new api.Failure(409, `${errors.length} of ${steps.length} offsets were not set: ${errors[0].message}`);
  }
  return `Reset ${counted(steps.length, "offset")}.`;
}

/** Turns its own pages, because a change of the address would load the page behind the dialog. @param {Step[]} steps */
function stepTable(steps) {
  const element = div("card");
  /** @param {number} first @returns {void} */
  const go = (first) => update(element, table(steps, [
    ["Partition", ({ partition }) => partition],
    ["Now", ({ from }) => count(from), "number"],
    ["Then", ({ to }) => count(to), "number"],
    ["Effect", effectOf],
  ], "No offset changes.", { first, go }));
  go(0);
  return element;
}

/** @param {Step} step */
function effectOf({ from, to }) {
  if (from === undefined) return "starts here";
  if (from === to) return "none";
  return to > from ? `skips up to ${count(to - from)}` : `reads up to ${count(from - to)} again`;
}
