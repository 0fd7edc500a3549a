// The records of a topic: browse, search, follow and export them.

import { entryTitles } from "../content.js";
import { div, h, span, update, valuesOf } from "../dom.js";
import { csv, download, jsonLines } from "../export.js";
import { command, count, counted } from "../format.js";
import { go, href } from "../location.js";
import { badge, button, callout, card, choice, copy, field, firstSteps, form } from "../widgets.js";
import { withZone, zoneName } from "../zone.js";
import { decoderChoices, decoderParameters } from "./decoders.js";
import { KEY_SEARCHES, indexedKey, isKeyed, latestValue, noSuchKey } from "./keys.js";
import { RecordReader } from "./record_reader.js";
import { row } from "./record_row.js";

/** @import { Place } from "../location.js" */
/** @import { Mode } from "./record_reader.js" */
/** @import { Actions } from "./record_row.js" */

/** The limit of the API for one reader. */
const PARTITIONS_MAX = 1000;
/** By the parameter of the API. @type {[string, string][]} */
const SEARCHES = [
  ["search", "Text or JSON field"],
  ["contains", "Exact text"],
  ["key", "Exact key"],
  ["field", "JSON field"],
  ["regex", "Regular expression"],
];

/** @param {string} topic */
export const noRecords = (topic) => div("empty",
  firstSteps("No records yet", "Write the first one:", `echo 'hello, log' | ${command("produce", [topic])}`));

/** @param {Api.PartitionDescription[]} partitions */
export const isUnwritten = (partitions) => partitions.every(({ offsets }) => offsets?.high_watermark === "0");

/**
 * A leader that has lost its majority still reports its offsets.
 * @param {Api.PartitionDescription} partition
 */
export function isAvailable({ error, replicas }) {
  // While replicas move, the new ones do not vote yet. As many are joining as are leaving.
  const voters = replicas.length - replicas.filter(({ is_leaving }) => is_leaving).length;
  return !error && replicas.filter(({ is_reachable }) => is_reachable).length > voters / 2;
}

/**
 * @param {Api.TopicDescription} topic @param {Place["query"]} query @param {AbortSignal} left
 * @param {Actions} actions
 */
export function recordsTab(topic, query, left, actions) {
  const { name, partitions: all } = topic;
  const key = indexedKey(topic, query);
  const { partitions, leftOut } = selectPartitions(key ? [] : all, query.partitions);
  const mode = modeOf(query);
  const start = mode === "newest" ? { newest_first: true } : { from: query.from || "latest" };
  const [by] = SEARCHES.find(([parameter]) => parameter === query.by?.replace("decoded_", "")) ?? SEARCHES[0];
  const wanted = key ?? { partitions, [by]: query.search };
  const decoders = decoderParameters(query);
  const expectsNone = mode === "newest" && isUnwritten(all);
  const status = div("");
  const list = recordList(name, actions);
  const end = div("");
  const reader = new RecordReader(name, { ...wanted, ...start, ...decoders }, mode, (reader) => {
    const { records, problem, decodeWarning } = reader;
    list.show(mode === "live" ? newestFirst(records) : records);
    update(status, statusBar(reader, query), problem && callout("bad", problem), heldBackNotice(reader),
      decodeWarning && callout("warn", "This search may miss records", decodeWarning));
    const isEmpty = expectsNone && !records.length && !problem && !reader.heldBack;
    update(end, isEmpty ? noRecords(name) : ending(reader, query, leftOut));
  });
  left.addEventListener("abort", () => reader.stop());
  if (!left.aborted) reader.start();
  return [
    searchForm(topic, query),
    key && latestValue(name, { ...key, ...decoders }, mode === "live", left),
    leftOut > 0 && callout("warn", `This leaves out ${counted(leftOut, "partition")}`,
      `It reads the first ${count(PARTITIONS_MAX)} that are available, unless you name others.`),
    card("", status, entryTitles("Partition : offset", `Time (${zoneName()})`, "Key", "Value"), list.element, end),
  ];
}

/**
 * Unless the user names partitions, leaves out the unavailable ones and those beyond the limit.
 * @param {Api.PartitionDescription[]} all @param {string | undefined} named
 */
function selectPartitions(all, named) {
  const readable = all.filter(isAvailable).slice(0, PARTITIONS_MAX).map(({ partition }) => partition);
  const leftOut = named || !readable.length ? 0 : all.length - readable.length;
  return { partitions: leftOut ? readable.join() : named?.replaceAll(" ", ""), leftOut };
}

/** @param {Place["query"]} query @returns {Mode} */
function modeOf({ live, from }) {
  if (live) return "live";
  return from ? "forward" : "newest";
}

/** Of records with the same time, the one that was read last comes first. @param {Api.HttpRecord[]} records */
const newestFirst = (records) => records.toSorted((a, b) => Number(a.timestamp_ms) - Number(b.timestamp_ms)).reverse();

/**
 * Never moves a row that stays, so that it keeps the focus and a selection.
 * @param {string} topic @param {Actions} actions
 */
function recordList(topic, actions) {
  const element = div("");
  /** @type {Map<Api.HttpRecord, HTMLElement>} */
  let rows = new Map();
  /** @param {Api.HttpRecord[]} records */
  function show(records) {
    const earlier = rows;
    rows = new Map(records.map((record) => [record, earlier.get(record) ?? row(topic, record, actions)]));
    for (const [record, old] of earlier) {
      if (!rows.has(record)) old.remove();
    }
    for (const [index, shown] of [...rows.values()].entries()) {
      if (!shown.parentNode) element.insertBefore(shown, element.children[index]);
    }
  }
  return { element, show };
}

/** @param {Api.TopicDescription} topic @param {Place["query"]} query */
function searchForm(topic, query) {
  const { search, by, from, partitions } = query;
  const searches = isKeyed(topic) ? [...KEY_SEARCHES, ...SEARCHES.filter(([each]) => each !== "key")] : SEARCHES;
  /** @param {Record<string, string>} values */
  const open = (values) => go(href(["topics", topic.name, "records"], {
    ...values,
    by: values.search && values.by,
    from: withZone(values.from),
    partitions: indexedKey(topic, values) ? "" : values.partitions,
  }));
  /** @type {HTMLFormElement} */
  const element = form("search", open,
    field("Search keys, values and headers", "search", {
      type: "search",
      value: search,
      placeholder: isKeyed(topic) ? "a key" : "any text, or $.total > 100 and $.day = 2026-05-01",
    }),
    choice("As", "by", searches, search && (by ?? "search")),
    field("Forward from an offset or a time", "from", { value: from, placeholder: "0, -1h, 2026-05-01 12:00" }),
    field("Partitions", "partitions", {
      value: partitions,
      placeholder: "all",
      pattern: " *\\d+( *, *\\d+)* *",
      title: "Such as 0,2",
    }),
    decoderChoices(query),
    h("button", { class: "primary" }, "Show"),
    button("Follow live", () => open({ ...valuesOf(element), from: "", live: "1" })));
  return element;
}

/** @param {RecordReader} reader @param {Place["query"]} query */
function statusBar(reader, { search }) {
  const { topic, records, scanned, remaining, dropped, mode, usesIndex } = reader;
  const isSearching = search && !usesIndex;
  const facts = [
    counted(records.length, "record") + (mode === "newest" ? ", the newest first" : ""),
    dropped > 0 && `${count(dropped)} more no longer shown`,
    usesIndex && "from the index of keys",
    isSearching && `${count(scanned)} searched`,
    !usesIndex && remaining > 0 && `up to ${count(remaining)} ${mode === "newest" && !search ? "older ones" : "to go"}`,
  ];
  const progress = { value: scanned, max: scanned + remaining || 1, "aria-label": "Searched" };
  return div("bar status",
    span("list",
      mode === "live" && liveBadge(reader),
      mode !== "live" && isSearching && h("progress", progress),
      facts.filter(Boolean).join(" · ")),
    stopOrContinue(reader),
    button("Copy link", () => copy(location.href), "small"),
    records.length > 0 && [
      button("Export JSON", () => download(`${topic}.jsonl`, jsonLines(records)), "small"),
      button("Export CSV", () => download(`${topic}.csv`, csv(records)), "small"),
    ]);
}

/** @param {RecordReader} reader */
function liveBadge({ running, isAtEnd, problem }) {
  if (!running) return badge("warn", "paused");
  return badge(isAtEnd && !problem ? "good" : "warn", "live");
}

/** @param {RecordReader} reader */
function stopOrContinue(reader) {
  if (reader.running) return button("Stop", () => reader.stop(), "small");
  const canGoOn = reader.mode === "live" || !reader.isAtEnd;
  return canGoOn && button("Continue", () => reader.start(), "small");
}

/** @param {RecordReader} reader */
function heldBackNotice({ heldBack }) {
  return heldBack > 0 && callout("warn", `An open transaction holds back ${counted(heldBack, "offset")}`, [
    "Their records cannot be shown or searched until it ends. ",
    h("a", { href: href(["transactions"]) }, "See what is open"),
  ]);
}

/**
 * Returns what stands below the records, or in their place.
 * @param {RecordReader} reader @param {Place["query"]} query @param {number} leftOut - Partitions that are not read.
 */
function ending(reader, { search, by }, leftOut) {
  const { records, running, mode, isAtEnd, heldBack, problem, decodeWarning } = reader;
  if (records.length) {
    const hasMore = mode !== "live" && !running && !isAtEnd;
    const more = mode === "newest" ? "Older records" : "More records";
    return hasMore && h("footer", {}, button(more, () => reader.start()));
  }
  if (problem) return div("empty", "Unknown, because the records could not be read.");
  if (!isAtEnd) return div("empty", running ? "Reading…" : "Nothing so far.");
  if (mode === "live") return div("empty", "New records will appear here.");
  if (leftOut) return div("empty", "Nothing found in the partitions that were read.");
  if (decodeWarning) return div("empty", "Nothing found in what could be decoded.");
  if (search && heldBack) return div("empty", "Nothing found before the open transaction.");
  if (reader.usesIndex && mode === "newest") return noSuchKey(by);
  if (search) return div("empty", "No record matches.");
  return div("empty", `There is no committed record${mode === "forward" ? " from there on" : ""}.`);
}
