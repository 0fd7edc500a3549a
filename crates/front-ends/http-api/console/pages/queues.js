// Queues: how long they are, who holds which message, and why messages failed.

import * as api from "../api.js";
import { action } from "../change.js";
import { chart, charts, sampled, trend, valuesIn } from "../chart.js";
import { content, entry, entryTitles, headerList, summary, whole } from "../content.js";
import { div, h, span } from "../dom.js";
import { ago, bytes, command, compact, count, duration, rate, word } from "../format.js";
import { here, href } from "../location.js";
import {
  badge, callout, card, figures, filter, firstSteps, gaps, heading, link, omitted, pager, table, tabs,
} from "../widgets.js";
import { zoneName } from "../zone.js";
import { hostBadge, hostChoice } from "./hosts.js";
import { createQueue, deleteQueue, purgeQueue, putMessage, redrive } from "./queue_changes.js";

/** In the host `/`, a queue with such a name has the rights of the topic of that name. */
const TOPIC_NAME = /^[\w.-]{1,249}$/;
/** @type {Record<string, Api.Metric>} */
export const MESSAGE_RATES = {
  published: "METRIC_PUBLISHED_MESSAGES",
  delivered: "METRIC_DELIVERED_MESSAGES",
  acknowledged: "METRIC_ACKNOWLEDGED_MESSAGES",
};
/** @type {Api.Metric[]} */
const LISTED = ["METRIC_WAITING_MESSAGES", ...Object.values(MESSAGE_RATES)];

/** @type {import("../main.js").Page} */
export async function queuesPage({ may }) {
  const choice = await hostChoice();
  const mayCreate = may.has("CreateTopic") || may.has("UsePermissions");
  const { queues, next_page_token } = await api.queues();
  const [history, policies] = await Promise.all([
    api.history(LISTED, queues.map(({ name }) => name)),
    may.has("DescribeCluster") && api.policies(),
  ]);
  return [
    heading("Queues", choice, filter(), mayCreate && action("Create queue", createQueue, "primary")),
    gaps(history),
    card("", queueTable(queues, history), pager(next_page_token)),
    policies && policies.length > 0 && policyCard(policies),
  ];
}

/** @param {Api.Queue[]} queues @param {Api.GetMetricHistoryResponse} history */
function queueTable(queues, history) {
  /** @param {Api.Queue} queue */
  const length = ({ name, waiting, error }) => {
    if (error) return badge("bad", "unavailable");
    return trend(valuesIn(history, "METRIC_WAITING_MESSAGES", name), count, Number(waiting));
  };
  /** @param {Api.Metric} metric @returns {(queue: Api.Queue) => string} */
  const rateOf = (metric) => ({ name }) => {
    const last = valuesIn(history, metric, name).at(-1);
    return last === undefined ? "–" : sampled(history, rate)(last);
  };
  const { vhost = "" } = here().query;
  const none = firstSteps("No queues yet", "Declare one with any RabbitMQ client, or here:",
    command("queue create", ["jobs"], { vhost }), command("queue put", ["jobs", "first job"], { vhost }));
  return table(queues, [
    ["Queue", nameWithBadges],
    ["Waiting", length, "number"],
    ["Held", ({ held, error }) => !error && count(held), "number"],
    ["Consumers", ({ consumers, error }) => !error && count(consumers), "number"],
    ["In", rateOf(MESSAGE_RATES.published), "number"],
    ["Delivered", rateOf(MESSAGE_RATES.delivered), "number"],
    ["Acked", rateOf(MESSAGE_RATES.acknowledged), "number"],
    ["Oldest", ({ oldest_ms }) => ago(oldest_ms), "number"],
    ["Dead letters go to", deadLetterTargets],
    ["Policy", ({ policy }) => policy],
  ], none);
}

/** @param {Api.Queue} queue */
const nameWithBadges = ({ name, queue_type, order_by, is_exclusive, blocked }) => span("list",
  link("queues", name),
  queue_type !== "QUEUE_TYPE_CLASSIC" && badge("plain", word(queue_type)),
  order_by && badge("plain", "ordered"),
  is_exclusive && badge("plain", "exclusive"),
  Number(blocked) > 0 && badge("warn", "blocked"));

/** @param {Api.QueuePolicy[]} policies */
function policyCard(policies) {
  return card("Policies", table(policies, [
    ["Policy", ({ name }) => name],
    ["Queues", ({ queues }) => h("code", {}, queues)],
    ["Priority", ({ priority }) => priority],
    ["Sets", (policy) => (policy.is_rabbitmq_policy
      ? ["See the virtual host ", link("hosts", policy.virtual_host || "/")]
      : figures({ ...limits(policy), "Dead letters go to": policy.dead_letter_queue }, "facts"))],
  ]));
}

/** @type {import("../main.js").Page} */
export async function queuePage({ name, tab, query, may: mayAnywhere }) {
  let missing = "";
  // The details also need the dead-letter queues, which can be unavailable on their own.
  const described = await api.queue(name, { include_messages: true }).catch((error) => {
    missing = api.asFailure(error).message;
    return api.queue(name, { include_messages: false });
  });
  const { queue } = described;
  const may = new Set(described.actions);
  const isStream = queue.queue_type === "QUEUE_TYPE_STREAM";
  /** Only its own connection may read, purge or delete an exclusive queue. @param {string} right */
  const mayUse = (right) => may.has(right) && !queue.is_exclusive;
  const origins = described.dead_letters.filter((letter) => letter.queue === name).map((letter) => letter.from_queue);
  const mayRedrive = origins.length > 0 && !isStream && mayUse("Consume") &&
    (mayAnywhere.has("UsePermissions") || (mayAnywhere.has("Produce") && (await mayPut(queue, origins))));
  const isBlocked = Number(queue.blocked) > 0;
  return [
    heading(name,
      hostBadge(),
      may.has("Produce") && queue.source_partition === undefined &&
        action("Put a message", () => putMessage(queue), "primary"),
      mayRedrive && action("Move dead letters back", () => redrive(queue)),
      mayUse("DeleteRecords") && !isStream && action("Purge", () => purgeQueue(queue), "danger"),
      mayUse("DeleteTopic") && action("Delete", () => deleteQueue(queue), "danger")),
    tabs({ "": "Summary", messages: mayUse("Consume") && "Messages" }),
    queue.error && callout("bad", queue.error.message),
    isBlocked && callout("warn", `Up to ${count(queue.blocked)} more messages wait behind an open transaction`),
    crowdingWarning(described),
    missing && callout("warn", "Consumers, held messages and dead letters cannot be listed now", missing),
    tab === "messages" ? await messagesTab(queue, query.from) : await summaryTab(described, missing),
  ];
}

/** @param {api.DescribedQueue} described */
function crowdingWarning({ queue, crowding_key: crowding }) {
  if (!crowding) return undefined;
  const key = crowding.key ? `the key '${crowding.key}'` : "one key";
  return callout("warn", `${count(crowding.messages)} messages of ${key} hold up other keys`,
    ["They wait for message ", messageLink(queue.name, crowding.offset), "."]);
}

/**
 * Moving dead letters back writes to the queues in which they failed.
 * @param {Api.Queue} from @param {string[]} queues
 */
async function mayPut(from, queues) {
  const topics = queues.filter((name) => !from.virtual_host && TOPIC_NAME.test(name));
  const allowed = await api.topicsAllowing(topics, "Produce");
  return topics.every((topic) => allowed.includes(topic));
}

/** @param {api.DescribedQueue} described @param {string} missing - Why it has no details. */
async function summaryTab(described, missing) {
  const { queue, returned, dead_letters } = described;
  const [history, bindings] = await Promise.all([
    api.history([...LISTED, "METRIC_HELD_MESSAGES", "METRIC_OLDEST_MESSAGE_MS", "METRIC_REDELIVERED_MESSAGES"],
      [queue.name]),
    api.bindings(queue.name),
  ]);
  const rates = chart("Message rates", history, rate, MESSAGE_RATES);
  const setup = div("pair", bindingCard(bindings), settingsCard(queue));
  if (queue.queue_type === "QUEUE_TYPE_STREAM") {
    const size = { Messages: count(queue.waiting), Consumers: queue.consumers, Oldest: ago(queue.oldest_ms) };
    const length = chart("Length", history, compact, { kept: "METRIC_WAITING_MESSAGES" });
    return [!queue.error && figures(size), gaps(history), charts(length, rates), setup];
  }
  const redelivered = valuesIn(history, "METRIC_REDELIVERED_MESSAGES").at(-1);
  return [
    !queue.error && figures({
      Waiting: count(queue.waiting),
      Held: count(queue.held),
      Consumers: queue.consumers,
      Oldest: ago(queue.oldest_ms),
      Redelivered: redelivered !== undefined && sampled(history, rate)(redelivered),
    }),
    gaps(history),
    charts(
      chart("Length", history, compact, { waiting: "METRIC_WAITING_MESSAGES", held: "METRIC_HELD_MESSAGES" }),
      rates,
      chart("Age", history, duration, { "oldest waiting message": "METRIC_OLDEST_MESSAGE_MS" })),
    dead_letters.length > 0 && deadLetterCard(described),
    div("pair", consumerCard(described), heldCard(described, missing || queue.error ? "Unknown." : "None.")),
    returned.length > 0 && returnedCard(described),
    setup,
  ];
}

/** @param {api.DescribedQueue} described */
function deadLetterCard({ dead_letters }) {
  return card("Newest dead letters", table(dead_letters, [
    ["Message", ({ queue, offset }) => messageLink(queue, offset)],
    ["Failed in", ({ from_queue }) => link("queues", from_queue)],
    ["Kept in", ({ queue }) => link("queues", queue)],
    ["Why", ({ reason, error }) => span("list", badge("bad", reason), error)],
    ["When", ({ removed_ms }) => ago(removed_ms), "number"],
  ]));
}

/** @param {api.DescribedQueue} described */
function consumerCard({ queue, consumers }) {
  const mayHaveUnlisted = queue.consumers || queue.error;
  return card("Consumers", table(consumers, [
    ["Client", ({ client }) => client],
    ["Holds", ({ held, capacity }) => `${count(held)} of ${count(capacity)}`, "number"],
  ], mayHaveUnlisted ? "Unknown." : "Nobody consumes this queue."));
}

/** @param {api.DescribedQueue} described @param {string} ifEmpty */
function heldCard({ queue, held }, ifEmpty) {
  return card("Held messages", table(held, [
    ["Message", ({ offset }) => messageLink(queue.name, offset)],
    ["Held by", ({ client }) => client],
    ["Taken", ({ since_ms }) => ago(since_ms), "number"],
  ], ifEmpty));
}

/** @param {api.DescribedQueue} described */
function returnedCard({ queue, returned }) {
  return card("Returned messages", table(returned, [
    ["Message", ({ offset }) => messageLink(queue.name, offset)],
    ["Returns", ({ returns }) => returns, "number"],
    ["Ready in", ({ ready_ms }) => duration(Number(ready_ms) - Date.now()), "number"],
  ]));
}

/** @param {Api.Queue} queue */
function settingsCard(queue) {
  return card("Settings", figures({
    Type: word(queue.queue_type),
    "Ordered by": queue.order_by,
    "Dead letters go to":
      queue.queue_type !== "QUEUE_TYPE_STREAM" && (deadLetterTargets(queue) || "nowhere, they are deleted"),
    "Keeps messages for": queue.max_age_ms && duration(queue.max_age_ms),
    "Consumer timeout": queue.consumer_timeout_ms && duration(queue.consumer_timeout_ms),
    ...limits(queue),
    "Highest priority": queue.max_priority,
    "Deleted if unused for": queue.expires_ms && duration(queue.expires_ms),
    Policy: queue.policy,
    "Stored in topic": link("topics", queue.topic),
    "Read-only view of partition": queue.source_partition,
  }, "facts"));
}

/** @param {Api.ListBindingsResponse} listed */
function bindingCard({ bindings, total }) {
  return card("Bindings", table(bindings, [
    ["Exchange", ({ exchange }) => link("exchanges", exchange)],
    ["Routing key", ({ routing_key }) => h("code", {}, routing_key)],
    ["Arguments", (binding) => Object.entries(binding.arguments).map((pair) => pair.join("=")).sort().join(", ")],
  ], "None. Publishers reach this queue by its name."), omitted(bindings, total));
}

/** @param {Api.Queue} queue @param {string | undefined} from */
async function messagesTab({ name, virtual_host }, from) {
  const page = await api.messages(name, from);
  if (!page.messages.length && !from) {
    const put = command("queue put", [name, "first job"], { vhost: virtual_host });
    return card("", div("empty", firstSteps("The queue is empty", "Put a message into it:", put)));
  }
  const isGone = from && page.messages[0]?.offset !== from;
  const order = "The oldest come first. Looking at them does not take them.";
  return card("",
    div("bar status", isGone ? `Message ${from} has left the queue.` : order),
    entryTitles("Message", `Time (${zoneName()})`, "Routing key", "Body"),
    page.messages.map(messageEntry),
    pager(page.next_offset, "from"));
}

/** @param {Api.BrowseQueueResponse["messages"][number]} message */
function messageEntry(message) {
  const { offset, timestamp_ms, body, exchange, routing_key, dead_letter: letter } = message;
  const shown = content({ base64: body });
  const failure = letter && `Failed in ${letter.from_queue} ${ago(letter.removed_ms)}: ${letter.reason}`;
  const cells = [
    summary(content({ text: routing_key })),
    span("", letter && [badge("bad", letter.reason), " "], summary(shown)),
  ];
  const headers = [...message.headers, ...message.amqp_headers];
  return entry(offset, timestamp_ms, cells, () => [
    failure && callout("bad", failure, letter.error),
    figures({ Exchange: exchange || "the default exchange", "Routing key": h("code", {}, routing_key) }, "facts"),
    whole("Body", shown),
    headerList(headers.map(({ key, value }) => ({ key, value: content({ base64: value }) }))),
  ]);
}

/** @param {string} queue @param {string} from */
const messageLink = (queue, from) => h("a", { href: href(["queues", queue, "messages"], { from }) }, `#${from}`);

/** @param {Api.Queue} queue */
function deadLetterTargets({ dead_letter_queues: queues, dead_letter_exchange: exchange }) {
  return queues.length ? span("list", queues.map((name) => link("queues", name))) : exchange && `exchange ${exchange}`;
}

/** @param {Api.Queue | Api.QueuePolicy} settings */
function limits({ delivery_limit, message_ttl_ms, max_messages, max_bytes, overflow }) {
  return {
    "Delivery limit": delivery_limit,
    "Messages expire after": message_ttl_ms && duration(message_ttl_ms),
    "Maximum length": max_messages && count(max_messages),
    "Maximum size": max_bytes && bytes(max_bytes),
    "When full": (max_messages || max_bytes) && overflow !== "QUEUE_OVERFLOW_UNSPECIFIED" && word(overflow),
  };
}
