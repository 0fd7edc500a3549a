// One record: its line in a list, and its key, value and headers in full.

import { content, decodedContent, entry, headerList, summary, whole } from "../content.js";
import { div, h, span } from "../dom.js";
import { here, href } from "../location.js";
import { badge, callout } from "../widgets.js";
import { decoderTitle } from "./decoders.js";
import { schemaLink } from "./schema_text.js";

/** @typedef {(record: Api.HttpRecord) => (Node | false)[]} Actions - Returns the buttons for a record. */

/** @param {string} topic @param {Api.HttpRecord} record @param {Actions} actions */
export function row(topic, record, actions) {
  const { partition, offset, timestamp_ms, headers, key_decoded, value_decoded } = record;
  const { keys, values } = here().query;
  const key = content({ text: record.key, base64: record.key_base64 }, keys);
  const value = valueOf(record, values);
  const fromHere = href(["topics", topic, "records"], { partitions: partition, from: offset, keys, values });
  const cells = [cell(key, key_decoded, "none"), cell(value, value_decoded, "tombstone")];
  return entry(`${partition} : ${offset}`, timestamp_ms, cells, () => [
    wholeValue(record),
    part("Key", key, key_decoded),
    headerList(headers.map((header) => ({ key: header.key, value: valueOf(header) }))),
    div("bar", h("a", { href: fromHere }, "Read on from this record"), actions(record)),
  ]);
}

/**
 * @param {ReturnType<typeof content>} stored @param {Api.DecodedContent | undefined} decoded @param {string} ifAbsent
 */
function cell(stored, decoded, ifAbsent) {
  const line = summary(decodedContent(decoded) ?? stored, ifAbsent);
  return decoded?.error ? span("", badge("warn", "not decoded"), " ", line) : line;
}

/** @param {Api.HttpRecord} record */
export const wholeValue = (record) => part("Value", valueOf(record, here().query.values), record.value_decoded);

/**
 * @param {string} title @param {ReturnType<typeof content>} stored @param {Api.DecodedContent | undefined} decoded
 * @returns {(Node | false)[]}
 */
function part(title, stored, decoded) {
  if (!decoded) return [whole(title, stored)];
  const { schema_id: id, decoder, error } = decoded;
  const schema = id === undefined ? undefined : schemaLink(id, `schema ${id}`);
  const name = title.toLowerCase();
  const how = decoder ? span("", `as ${decoderTitle(decoder)}`) : span("", "with ", schema);
  if (!error) return [whole(title, decodedContent(decoded), how), whole(`Stored ${name}`, stored)];
  const reason = span("", error, schema && [". See ", schema]);
  return [callout("plain", `This ${name} was not decoded`, reason), whole(title, stored)];
}

/** @param {{value?: string, value_base64?: string}} recordOrHeader @param {string} [decoder] */
const valueOf = ({ value, value_base64 }, decoder) => content({ text: value, base64: value_base64 }, decoder);
