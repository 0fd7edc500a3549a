// The list of topics, with their sizes, rates and readers.

import * as api from "../api.js";
import { action } from "../change.js";
import { sampled, trend, valuesIn } from "../chart.js";
import { span } from "../dom.js";
import { ago, bytes, count, duration, rate } from "../format.js";
import { badge, card, filter, firstSteps, gaps, heading, link, pager, table } from "../widgets.js";
import { isKeyed } from "./keys.js";
import { replicationState, sizeOf } from "./topic.js";
import { createTopic, undeleteTopic } from "./topic_changes.js";

/** Each partition is described, so a page of large topics ends early. */
const PAGE_PARTITIONS = 2000;
const READERS_SHOWN = 2;

export const noTopics = () => firstSteps("No topics yet", "Create one, and write its first record:",
  "highwater topic create first", "echo 'hello, log' | highwater produce first");

/** @type {import("../main.js").Page} */
export async function topicsPage({ may, query: { contains = "" } }) {
  const listed = await api.topics();
  const topics = fittingOnPage(listed.topics);
  const names = topics.map(({ name }) => name);
  const [described, history, lags, allDeleted] = await Promise.all([
    names.length ? api.describeTopics(names) : undefined,
    api.history(["METRIC_PRODUCED_RECORDS", "METRIC_CONSUMED_RECORDS"], names),
    api.lags(names),
    api.deletedTopics(),
  ]);
  const deleted = allDeleted.topics.filter(({ name }) => name.toLowerCase().includes(contains.toLowerCase()));
  const deletedNames = deleted.map(({ name }) => name);
  const restorable = may.has("DeleteTopic") ? await api.topicsAllowing(deletedNames, "DeleteTopic", "CreateTopic") : [];
  const sampledRate = sampled(history, rate);
  const rows = topics.map((topic, index) => {
    const details = described?.results[index].topic;
    return { ...topic, parts: details?.partitions ?? [], keyed: isKeyed(details), queue: details?.queue };
  });
  const list = table(rows, [
    ["Topic", ({ name, keyed, queue }) => [
      link("topics", name), keyed && [" ", badge("plain", "keyed")], Boolean(queue) && [" ", badge("plain", "queue")],
    ]],
    ["State", ({ parts }) => replicationState(parts)],
    ["Partitions", (topic) => count(topic.partitions), "number"],
    ["Replicas", ({ replication_factor }) => replication_factor, "number"],
    ["Size", ({ parts }) => bytes(sizeOf(parts)), "number"],
    ["Written", ({ name }) => trend(valuesIn(history, "METRIC_PRODUCED_RECORDS", name), sampledRate), "number"],
    ["Read", ({ name }) => trend(valuesIn(history, "METRIC_CONSUMED_RECORDS", name), sampledRate), "number"],
    ["Groups and their lag", ({ name }) => readers(lags, name)],
  ], noTopics());
  const endsEarly = topics.length < listed.topics.length;
  return [
    heading("Topics", filter(), may.has("CreateTopic") && action("Create topic", createTopic, "primary")),
    gaps(history, lags),
    card("", list, pager(endsEarly ? names.at(-1) : listed.next_page_token)),
    deleted.length > 0 && deletedCard(deleted, new Set(restorable)),
  ];
}

/** The first topic always stays, however large it is. @param {Api.ListTopicsResponse["topics"]} topics */
function fittingOnPage(topics) {
  let partitions = 0;
  return topics.filter((topic, index) => {
    partitions += topic.partitions;
    return index === 0 || partitions <= PAGE_PARTITIONS;
  });
}

/** @param {Api.DeletedTopic[]} topics @param {Set<string>} restorable */
function deletedCard(topics, restorable) {
  return card("Deleted topics", table(topics, [
    ["Topic", ({ name }) => name],
    ["Deleted", ({ deleted_at_ms }) => ago(deleted_at_ms)],
    ["Erased in", ({ kept_until_ms }) => duration(Number(kept_until_ms) - Date.now())],
    ["", (topic) => restorable.has(topic.name) && action("Restore", () => undeleteTopic(topic), "small"), "number"],
  ]));
}

/** @param {Api.ListLagsResponse} listed @param {string} name */
function readers(listed, name) {
  const lags = listed.lags.filter(({ topic }) => topic === name);
  // The node lists only the highest lags.
  const isIncomplete = listed.errors.length > 0 || listed.total > listed.lags.length;
  if (!lags.length) return isIncomplete && span("muted", "unknown");
  const shown = lags.slice(0, READERS_SHOWN).map(({ group, lag }) =>
    span("", link("groups", group), span("muted", ` ${sampled(listed, count)(Number(lag))}`)));
  return span("list", shown, lags.length > shown.length && span("muted", "and more"));
}
