// The changes to queues.

import * as api from "../api.js";
import { lines, pairs } from "../change.js";
import { command, count, counted, sum } from "../format.js";
import { href } from "../location.js";
import { field } from "../widgets.js";

/** @import { Change } from "../change.js" */

/** @returns {Change} */
export const createQueue = () => ({
  title: "Create queue",
  effect: "Without a dead-letter queue, messages that fail are deleted.",
  fields: [
    field("Name", "name", { required: true }),
    field("Dead-letter queue", "dead", { placeholder: "created if it does not exist" }),
    field("Delivery limit", "limit", { type: "number", min: 0 }),
  ],
  command: ({ name, dead, limit }) =>
    command("queue create", [name || "NAME"], { "dead-letter-queue": dead, "delivery-limit": limit }),
  async run({ name, dead, limit }) {
    const queue = { name, dead_letter_queue: dead, delivery_limit: limit || undefined };
    /** @type {Api.CreateQueueResponse} */
    const { is_new } = await api.send("POST", ["queues"], queue);
    return is_new ? `Created ${name}.` : `${name} exists already.`;
  },
  next: ({ name }) => href(["queues", name]),
});

/** @param {string} name @returns {Change} */
export const putMessage = (name) => ({
  title: "Put message",
  effect: `One consumer of ${name} will get it.`,
  fields: [
    field("Body", "body", { rows: 5 }),
    field("Headers, one on each line", "headers", { rows: 2, placeholder: "name=value" }),
  ],
  command: ({ body, headers }) => command("queue put", [name, body], { header: lines(headers) }),
  async run({ body, headers }) {
    await api.send("POST", ["queues", name, "messages"], { messages: [{ body, headers: pairs(headers) }] });
    return "The message is stored.";
  },
});

/** @param {Api.Queue} queue - Holds the dead letters. @returns {Change} */
export const redrive = ({ name, waiting }) => ({
  title: "Move back",
  effect: `${name} has ${counted(waiting, "message")}. Its dead letters return to the queues in which they failed, ` +
    "and are delivered again.",
  command: () => command("queue redrive", [name]),
  async run() {
    let moved = 0;
    let isDone = false;
    do {
      /** @type {Api.RedriveQueueResponse} */
      const round = await api.send("POST", ["queues", name, "redrive"]).catch((error) => {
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
export function purgeQueue({ name, waiting, error }) {
  const amount = error ? "" : `, now ${counted(waiting, "message")}`;
  return {
    title: "Purge queue",
    effect: `This deletes all that waits in ${name} for good${amount}. Held messages stay.`,
    isDestructive: true,
    command: () => command("queue purge", [name], { yes: true }),
    async run() {
      /** @type {Api.PurgeQueueResponse} */
      const { purged } = await api.send("POST", ["queues", name, "purge"]);
      return `Deleted ${counted(purged, "message")}.`;
    },
  };
}

/** @param {Api.Queue} queue @returns {Change} */
export function deleteQueue({ name, waiting, held, blocked, error }) {
  const isCountUnknown = error || Number(blocked) > 0;
  const messages = isCountUnknown ? "all messages" : counted(sum([waiting, held]), "message");
  return {
    title: "Delete queue",
    effect: `This deletes ${name} with its bindings and ${messages}, and cancels its consumers.`,
    isDestructive: true,
    command: () => command("queue delete", [name]),
    run: () => api.send("DELETE", ["queues", name]).then(() => `Deleted ${name}.`),
    next: () => href(["queues"]),
  };
}
