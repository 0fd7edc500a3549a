// One record: its line in a list, and its key, value and headers in full.

import { content, decodedContent, entry, headerList, summary, whole } from "../content.js";
import { div, h, span } from "../dom.js";
import { href } from "../location.js";
import { badge, callout } from "../widgets.js";
import { schemaLink } from "./schema_text.js";

/** @typedef {(record: Api.HttpRecord) => (Node | false)[]} Actions - Returns the buttons for a record. */

/** @param {string} topic @param {Api.HttpRecord} record @param {Actions} actions */
export function row(topic, record, actions) {
  const { partition, offset, timestamp_ms, headers, key_decoded, value_decoded } = record;
  const key = content({ text: record.key, base64: record.key_base64 });
  const value = valueOf(record);
  const fromHere = href(["topics", topic, "records"], { partitions: partition, from: offset });
  const valueCell = summary(decodedContent(value_decoded) ?? value, "tombstone");
  // A key gets no badge, because each integer of 64 bits looks as if it named a schema.
  const cells = [
    summary(decodedContent(key_decoded) ?? key),
    value_decoded?.error ? span("", badge("warn", "not decoded"), " ", valueCell) : valueCell,
  ];
  return entry(`${partition} : ${offset}`, timestamp_ms, cells, () => [
    wholeValue(record),
    part("Key", key, key_decoded),
    headerList(headers.map((header) => ({ key: header.key, value: valueOf(header) }))),
    div("bar", h("a", { href: fromHere }, "Read on from this record"), actions(record)),
  ]);
}

/** @param {Api.HttpRecord} record */
export const wholeValue = (record) => part("Value", valueOf(record), record.value_decoded);

/**
 * @param {string} title @param {ReturnType<typeof content>} stored @param {Api.DecodedContent | undefined} decoded
 * @returns {(Node | false)[]}
 */
function part(title, stored, decoded) {
  if (!decoded) return [whole(title, stored)];
  const { schema_id: id, error } = decoded;
  const schema = id === undefined ? undefined : schemaLink(id, `schema ${id}`);
  const name = title.toLowerCase();
  if (!error) return [whole(title, decodedContent(decoded), schema), whole(`Stored ${name}`, stored)];
  const reason = span("", error, schema && [". See ", schema]);
  return [callout("plain", `This ${name} seems to name a schema, but was not decoded`, reason), whole(title, stored)];
}

/** @param {{value?: string, value_base64?: string}} recordOrHeader */
const valueOf = ({ value, value_base64 }) => content({ text: value, base64: value_base64 });
