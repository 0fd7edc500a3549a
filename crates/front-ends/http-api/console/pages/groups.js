// Consumer groups: their members, their partitions and their lag.

import * as api from "../api.js";
import { action } from "../change.js";
import { chart, charts, sampled, trend, valuesIn } from "../chart.js";
import { div, h } from "../dom.js";
import { ago, compact, count, sum, word } from "../format.js";
import {
  badge, card, figures, filter, firstSteps, gaps, heading, link, pager, table, unlessUnknown,
} from "../widgets.js";
import { deleteGroup, removeMember, resetOffsets } from "./group_changes.js";
import { diagnose, nameOf, nextRecord } from "./group_diagnosis.js";

/** @type {import("../main.js").Page} */
export async function groupsPage() {
  const listed = await api.groups();
  const history = await api.history(["METRIC_LAG"], listed.groups.map(({ group }) => group));
  const none = firstSteps("No groups yet", "A group appears when a consumer joins it:",
    "highwater consume first --group readers");
  const groups = table(listed.groups, [
    ["Group", ({ group }) => link("groups", group)],
    ["State", (group) => stateOf(group, [group])],
    ["Protocol", ({ protocol }) => word(protocol)],
    ["Members", ({ members }) => count(members), "number"],
    ["Lag", ({ group }) => trend(valuesIn(history, "METRIC_LAG", group), sampled(history, compact)), "number"],
  ], unlessUnknown(listed, none));
  return [heading("Groups", filter()), gaps(listed, history), card("", groups, pager(listed.next_page_token))];
}

/** @type {import("../main.js").Page} */
export async function groupPage({ name }) {
  const [group, history, may] = await Promise.all([
    api.group(name),
    api.history(["METRIC_LAG"], [name]),
    api.rights({ group: name }),
  ]);
  const partitions = group.partitions.filter(({ topic }) => topic);
  const lags = partitions.map(({ lag }) => lag);
  // A reset also needs the right to read the topic.
  const topics = may.has("SetOffsets") ? await api.topicsAllowing(partitions.map(({ topic }) => topic), "Consume") : [];
  return [
    heading(name,
      topics.length > 0 && action("Reset offsets", () => resetOffsets(name, topics)),
      may.has("DeleteGroup") && action("Delete", () => deleteGroup(group), "danger")),
    div("stack", await diagnose(group, history), gaps(history)),
    figures({
      State: stateOf(group, partitions),
      Lag: lags.every(Boolean) ? count(sum(lags)) : "unknown",
      Members: group.members.length,
      Coordinator: `node ${group.coordinator_node_id}`,
    }),
    charts(chart("Lag", history, compact, { records: "METRIC_LAG" })),
    partitionCard(partitions, group.members),
    memberCard(group, may.has("DeleteGroup")),
  ];
}

/** @param {Api.GroupPartition[]} partitions @param {Api.GroupMember[]} members */
function partitionCard(partitions, members) {
  const clients = new Map(members.map((member) => [member.member_id, nameOf(member)]));
  return card("Partitions", table(partitions, [
    ["Topic", ({ topic }) => link("topics", topic)],
    ["Partition", ({ partition }) => partition],
    ["Read by", (partition) => [clients.get(partition.member_id) ?? "nobody", " ", stallBadge([partition])]],
    ["Committed", (partition) => nextRecord(partition, count(partition.committed_offset)), "number"],
    ["End", ({ high_watermark }) => count(high_watermark), "number"],
    ["Lag", ({ lag }) => h("b", {}, count(lag)), "number"],
    ["Last commit", ({ committed_at_ms }) => ago(committed_at_ms), "number"],
  ]));
}

/** @param {Api.DescribeGroupResponse} described @param {boolean} mayRemove */
function memberCard({ group, members }, mayRemove) {
  return card("Members", table(members, [
    ["Client", (member) => [nameOf(member), " ", member.is_away && badge("warn", "away")]],
    ["Host", ({ client_host }) => client_host],
    ["Member id", ({ instance_id, member_id }) => h("code", {}, instance_id || member_id)],
    ["Partitions", ({ assignment }) => assignment?.topics.flatMap((topic) => topic.partitions).length, "number"],
    ["", (member) => mayRemove && action("Remove", () => removeMember(group, member), "small danger"), "number"],
  ]));
}

/** @param {{stall?: Api.GroupStall}[]} parts - A group, or its partitions. */
function stallBadge(parts) {
  if (parts.some(({ stall }) => stall?.is_crash_loop)) return badge("bad", "crashing");
  return parts.some(({ stall }) => stall) && badge("bad", "stuck");
}

/** @param {{state: Api.GroupState}} group @param {{stall?: Api.GroupStall}[]} parts */
function stateOf({ state }, parts) {
  const stall = stallBadge(parts);
  if (stall) return stall;
  if (state === "GROUP_STATE_EMPTY") return badge("plain", "empty");
  return state === "GROUP_STATE_STABLE" ? badge("good", "stable") : badge("warn", "rebalancing");
}
