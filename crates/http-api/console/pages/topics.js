// The list of topics, with their sizes, rates and readers.

import * as api from "../api.js";
import { action } from "../change.js";
import { trend, valuesIn } from "../chart.js";
import { span } from "../dom.js";
import { ago, bytes, count, duration, rate } from "../format.js";
import { card, filter, firstSteps, gaps, heading, link, pager, table } from "../widgets.js";
import { replicationState, sizeOf } from "./topic.js";
import { createTopic, undeleteTopic } from "./topic_changes.js";

/** Each partition is described, so a page of large topics ends early. */
const PAGE_PARTITIONS = 2000;
const READERS_SHOWN = 2;

export const noTopics = () => firstSteps("No topics yet", "Create one, and write its first record:",
  "highwater topic create first", "echo 'hello, log' | highwater produce first");

/** @type {import("../main.js").Page} */
export async function topicsPage({ may }) {
  const listed = await api.topics();
  const topics = fittingOnPage(listed.topics);
  const names = topics.map(({ name }) => name);
  const [described, history, { lags }, deleted] = await Promise.all([
    names.length ? api.describeTopics(names) : undefined,
    api.history(["METRIC_PRODUCED_RECORDS", "METRIC_CONSUMED_RECORDS"], names),
    api.lags(names),
    api.deletedTopics(),
  ]);
  const rows = topics.map((topic, index) => ({ ...topic, parts: described?.results[index].topic?.partitions ?? [] }));
  const list = table(rows, [
    ["Topic", ({ name }) => link("topics", name)],
    ["State", ({ parts }) => replicationState(parts)],
    ["Partitions", (topic) => count(topic.partitions), "number"],
    ["Replicas", ({ replication_factor }) => replication_factor, "number"],
    ["Size", ({ parts }) => bytes(sizeOf(parts)), "number"],
    ["Written", ({ name }) => trend(valuesIn(history, "METRIC_PRODUCED_RECORDS", name), rate), "number"],
    ["Read", ({ name }) => trend(valuesIn(history, "METRIC_CONSUMED_RECORDS", name), rate), "number"],
    ["Groups and their lag", ({ name }) => readers(lags.filter(({ topic }) => topic === name))],
  ], noTopics());
  const endsEarly = topics.length < listed.topics.length;
  return [
    heading("Topics", filter(), may.has("CreateTopic") && action("Create topic", createTopic, "primary")),
    gaps(history),
    card("", list, pager(endsEarly ? names.at(-1) : listed.next_page_token)),
    deleted.topics.length > 0 && deletedCard(deleted.topics, may),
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

/** @param {Api.DeletedTopic[]} topics @param {Set<string>} may */
function deletedCard(topics, may) {
  const mayRestore = may.has("DeleteTopic") && may.has("CreateTopic");
  return card("Deleted topics", table(topics, [
    ["Topic", ({ name }) => name],
    ["Deleted", ({ deleted_at_ms }) => ago(deleted_at_ms)],
    ["Erased in", ({ kept_until_ms }) => duration(Number(kept_until_ms) - Date.now())],
    ["", (topic) => mayRestore && action("Restore", () => undeleteTopic(topic), "small"), "number"],
  ]));
}

/** @param {Api.TopicLag[]} lags */
function readers(lags) {
  const shown = lags.slice(0, READERS_SHOWN).map(({ group, lag }) =>
    span("", link("groups", group), span("muted", ` ${count(lag)}`)));
  return span("list", shown, lags.length > shown.length && span("muted", "and more"));
}
