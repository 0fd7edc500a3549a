// The changes to queues.

import * as api from "../api.js";
import { lines, pairs } from "../change.js";
import { command, count, counted, sum } from "../format.js";
import { here, href } from "../location.js";
import { field } from "../widgets.js";

/** @import { Change } from "../change.js" */

/** A dialog can outlast its page, so each change keeps its own host. @param {string} name @param {string} host */
const shown = (name, host) => (host ? `${name} in the virtual host ${host}` : name);

/** @returns {Change} */
export const createQueue = (vhost = here().query.vhost ?? "") => ({
  title: "Create queue",
  effect: "Without a dead-letter queue, messages that fail are deleted.",
  fields: [
    field("Name", "name", { required: true }),
    field("Dead-letter queue", "dead", { placeholder: "created if it does not exist" }),
    field("Delivery limit", "limit", { type: "number", min: 0 }),
  ],
  command: ({ name, dead, limit }) =>
    command("queue create", [name || "NAME"], { vhost, "dead-letter-queue": dead, "delivery-limit": limit }),
  async run({ name, dead, limit }) {
    const queue = { name, virtual_host: vhost, dead_letter_queue: dead, delivery_limit: limit || undefined };
    /** @type {Api.CreateQueueResponse} */
    const { is_new } = await api.send("POST", ["queues"], queue);
    return is_new ? `Created ${name}.` : `${name} exists already.`;
  },
  next: ({ name }) => href(["queues", name], { vhost }),
});

/** @param {Api.Queue} queue @returns {Change} */
export const putMessage = ({ name, virtual_host, queue_type, order_by }) => ({
  title: "Put message",
  effect: `${queue_type === "QUEUE_TYPE_STREAM" ? "Each" : "One"} consumer of ` +
    `${shown(name, virtual_host)} will get it.`,
  fields: [
    ...(order_by ? [field("Key", "key")] : []),
    field("Body", "body", { rows: 5 }),
    field("Headers, one on each line", "headers", { rows: 2, placeholder: "name=value" }),
  ],
  command: ({ key, body, headers }) =>
    command("queue put", [name, body], { vhost: virtual_host, key, header: lines(headers) }),
  async run({ key, body, headers }) {
    const messages = [{ key, body, headers: pairs(headers) }];
    await api.send("POST", ["queues", name, "messages"], { virtual_host, messages });
    return "The message is stored.";
  },
});

/** @param {Api.Queue} queue - Holds the dead letters. @returns {Change} */
export const redrive = ({ name, virtual_host, waiting }) => ({
  title: "Move back",
  effect: `${name} has ${counted(waiting, "message")}. Its dead letters return to the queues in which they failed, ` +
    "and are delivered again.",
  command: () => command("queue redrive", [name], { vhost: virtual_host }),
  async run() {
    let moved = 0;
    let isDone = false;
    do {
      /** @type {Api.RedriveQueueResponse} */
      const round = await api.send("POST", ["queues", name, "redrive"], {}, { virtual_host }).catch((error) => {
        error.message += "; some messages may have moved already";
        throw error;
      });
      moved += Number(round.moved);
      isDone = round.is_done;
      // Messages that fail again at once would keep this going forever.
    } while (!isDone && moved < Number(waiting));
    return `Moved ${count(moved)} of ${counted(waiting, "message")} back.`;
  },
});

/** @param {Api.Queue} queue @returns {Change} */
export function purgeQueue({ name, virtual_host, waiting, error }) {
  const amount = error ? "" : `, now ${counted(waiting, "message")}`;
  return {
    title: "Purge queue",
    effect: `This deletes all that waits in ${shown(name, virtual_host)} for good${amount}. Held messages stay.`,
    isDestructive: true,
    command: () => command("queue purge", [name], { vhost: virtual_host, yes: true }),
    async run() {
      /** @type {Api.PurgeQueueResponse} */
      const { purged } = await api.send("POST", ["queues", name, "purge"], {}, { virtual_host });
      return `Deleted ${counted(purged, "message")}.`;
    },
  };
}

/** @param {Api.Queue} queue @returns {Change} */
export function deleteQueue({ name, virtual_host, source_partition, waiting, held, blocked, error }) {
  const isCountUnknown = error || Number(blocked) > 0;
  const messages = isCountUnknown ? "all messages" : counted(sum([waiting, held]), "message");
  return {
    title: "Delete queue",
    effect: source_partition === undefined
      ? `This deletes ${shown(name, virtual_host)} with its bindings and ${messages}, and cancels its consumers.`
      : `This deletes ${shown(name, virtual_host)}, and cancels its consumers. Its topic keeps all records.`,
    isDestructive: true,
    command: () => command("queue delete", [name], { vhost: virtual_host }),
    run: () => api.send("DELETE", ["queues", name], {}, { virtual_host }).then(() => `Deleted ${name}.`),
    next: () => href(["queues"], { vhost: virtual_host }),
  };
}
