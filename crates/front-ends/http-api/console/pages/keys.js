// One key of a keyed topic: how its records are found through the index, and its latest value.

import { div, h, span, update } from "../dom.js";
import { time } from "../format.js";
import { href, withQuery } from "../location.js";
import { badge, card } from "../widgets.js";
import { RecordReader } from "./record_reader.js";
import { wholeValue } from "./record_row.js";

/** @import { Place, Query } from "../location.js" */

/** The index knows only stored bytes, so the last one reads all records. @type {[string, string][]} */
export const KEY_SEARCHES = [
  ["key", "Key"],
  ["key_base64", "Key in base64"],
  ["decoded_key", "Decoded key"],
];

/** @param {Api.TopicDescription | undefined} topic */
export const isKeyed = (topic) =>
  topic?.configs.some(({ name, value }) => name === "keyed" && value === "true") ?? false;

/**
 * Returns the parameters of the API for a search that the index answers.
 * @param {Api.TopicDescription} topic @param {Place["query"]} query @returns {Query | undefined}
 */
export function indexedKey(topic, { by, search }) {
  const namesBytes = by === "key" || by === "key_base64";
  return search && namesBytes && isKeyed(topic) ? { [by]: search, only_key: true } : undefined;
}

/** @param {Api.TopicDescription} topic @param {Api.HttpRecord} record */
export function historyLink(topic, { key, key_base64 }) {
  const letters = Array.from(new TextEncoder().encode(key), (byte) => String.fromCharCode(byte));
  const bytes = key_base64 ?? btoa(letters.join(""));
  // The field of the search would drop line breaks, and hide other control characters.
  const query = key && !/\p{Cc}/u.test(key) ? { by: "key", search: key } : { by: "key_base64", search: bytes };
  const target = href(["topics", topic.name, "records"], query);
  return isKeyed(topic) && bytes !== "" && h("a", { href: target }, "All records of this key");
}

/** @param {string | undefined} by */
export function noSuchKey(by) {
  const decoded = h("a", { href: withQuery({ by: "decoded_key" }) }, "Search the decoded keys");
  return div("empty", "No record has this key. ", by === "key" && decoded);
}

/**
 * Returns an element that shows the key's newest record once it is known.
 * @param {string} topic @param {Query} key @param {boolean} isLive @param {AbortSignal} left
 */
export function latestValue(topic, key, isLive, left) {
  const element = h("div", { hidden: true });
  const reader = new RecordReader(topic, { ...key, only_latest: true }, isLive ? "live" : "forward", (reader) => {
    const { records, heldBack, problem, isAtEnd } = reader;
    const record = records.at(-1);
    element.hidden = !record;
    if (!record) return;
    const value = wholeValue(record);
    update(element, card("Latest value", div("inset",
      div("bar", span("list",
        span("muted", `Offset ${record.offset} of partition ${record.partition}, ${time(record.timestamp_ms)}`),
        heldBack > 0 && badge("warn", "a newer record is held back"),
        (problem || !isAtEnd) && badge("warn", "may be outdated"))),
      value.some(Boolean) ? value : h("p", {}, "The key was deleted: its newest record is a tombstone."))));
  });
  left.addEventListener("abort", () => reader.stop());
  if (!left.aborted) reader.start();
  return element;
}
