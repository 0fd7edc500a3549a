// The changes to topics. Those to an existing topic name its id, so they cannot hit a new one of the same name.

import { send } from "../api.js";
import { lines, pairs } from "../change.js";
import { bytes, command, counted, withoutUnit } from "../format.js";
import { href } from "../location.js";
import { choice, field } from "../widgets.js";

/** @import { Change, Values } from "../change.js" */

/** @param {Values} values */
const settingsOf = ({ kind, settings }) => (kind === "keyed" ? `keyed=true\n${settings}` : settings);

/** @returns {Change} */
export const createTopic = () => ({
  title: "Create topic",
  effect: "Empty fields get the defaults of the cluster. A keyed topic finds the records of a key through an index, " +
    "and keeps them for ever by default. It cannot get more partitions, and no topic can change its kind.",
  fields: [
    field("Name", "name", { required: true }),
    choice("Kind", "kind", [["ordinary", "ordinary"], ["keyed", "keyed: read and write by key"]]),
    field("Partitions", "partitions", { type: "number", min: 1 }),
    field("Replicas", "replicas", { type: "number", min: 1 }),
    field("Settings, one on each line", "settings", { rows: 2, placeholder: "cleanup.policy=compact" }),
  ],
  command(values) {
    const { name, partitions, replicas } = values;
    const config = lines(settingsOf(values));
    return command("topic create", [name || "NAME"], { partitions, "replication-factor": replicas, config });
  },
  async run(values) {
    const { name, partitions, replicas } = values;
    const settings = pairs(settingsOf(values));
    const configs = Object.fromEntries(settings.map(({ key, value }) => [key, withoutUnit(key, value)]));
    const topic = { name, partitions: Number(partitions), replication_factor: Number(replicas), configs };
    await send("POST", ["topics"], topic);
    return `Created ${name}.`;
  },
  next: ({ name }) => href(["topics", name]),
});

/** @param {Api.TopicDescription} topic @param {bigint | undefined} size @returns {Change} */
export const deleteTopic = ({ name, topic_id, partitions, queue, queue_virtual_host: host }, size) => ({
  title: queue ? "Delete topic and queue" : "Delete topic",
  effect: `This deletes ${name} with its ${counted(partitions.length, "partition")} and all records` +
    `${size ? ` (${bytes(size)})` : ""}. Its producers and consumers will fail.` +
    (queue ? ` It holds the messages of the queue ${queue}${host && ` in the virtual host ${host}`}. That queue is ` +
      "deleted too, and restoring the topic does not bring it back." : ""),
  isDestructive: true,
  command: () => command("topic delete", [name], { yes: true }),
  run: () => send("DELETE", ["topics", name], {}, { topic_id }).then(() => `Deleted ${name}.`),
  next: () => href(["topics"]),
});

/** @param {Api.DeletedTopic} topic @returns {Change} */
export const undeleteTopic = ({ name, topic_id }) => ({
  title: "Restore topic",
  effect: `This brings ${name} back with its records and settings.`,
  command: () => command("topic undelete", [name], { id: topic_id }),
  run: () => send("POST", ["deleted-topics", name, "undelete"], { topic_id }).then(() => `Restored ${name}.`),
});

/** @param {Api.TopicDescription} topic @returns {Change} */
export const addPartitions = ({ name, topic_id, partitions: { length } }) => ({
  title: "Add partitions",
  effect: `${name} has ${counted(length, "partition")}. With more, a key can move to another partition, and its new ` +
    "records can overtake its old ones. Partitions cannot be removed.",
  isDestructive: true,
  fields: [
    field("Partitions in total", "total", { type: "number", min: length + 1, value: length + 1, required: true }),
  ],
  command: ({ total }) => command("topic add-partitions", [name], { total }),
  async run({ total }) {
    await send("POST", ["topics", name, "partitions"], { topic_id, total_partitions: Number(total) });
    return `${name} has ${total} partitions.`;
  },
});

/** @param {Api.TopicDescription} topic @param {Api.ConfigEntry} setting @returns {Change} */
export function changeSetting({ name, topic_id }, { name: key, value }) {
  const isDestructive = /retention|cleanup|compaction/.test(key);
  const warning = isDestructive ? " Existing records that the new value does not keep are deleted for good." : "";
  return {
    title: "Change setting",
    effect: `This applies to ${name} at once. An empty value restores the default.${warning}`,
    isDestructive,
    fields: [field(key, "value", { value })],
    command: ({ value }) => command("topic alter", [name], value ? { set: `${key}=${value}` } : { reset: key }),
    async run({ value }) {
      const change = value ? { set: { [key]: withoutUnit(key, value) } } : { reset: [key] };
      await send("PATCH", ["topics", name, "configs"], { topic_id, ...change });
      return `Changed ${key}.`;
    },
  };
}
