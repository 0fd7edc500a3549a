// Saves records as files.

import { h } from "./dom.js";
import { utcTime } from "./format.js";

/** @param {string} name @param {BlobPart[]} parts */
export function download(name, parts) {
  const href = URL.createObjectURL(new Blob(parts, { type: "application/octet-stream" }));
  h("a", { href, download: name }).click();
  URL.revokeObjectURL(href);
}

/** Exact, and readable by `highwater produce --format json`. @param {Api.HttpRecord[]} records */
export function jsonLines(records) {
  return inLogOrder(records).map(({ partition, offset, timestamp_ms, ...rest }) => {
    const json = jsonLine({ ...rest, key_decoded: undefined, value_decoded: undefined });
    // These are digits, which a detour through a JavaScript number could round.
    return `{"partition":${partition},"offset":${offset},"timestamp":${timestamp_ms ?? null},${json.slice(1)}\n`;
  });
}

/** One record for `highwater produce --format json`. @param {Api.HttpRecord} record */
export const jsonLine = ({ headers, ...rest }) =>
  escapeControls(JSON.stringify({ ...withValue(rest), headers: headers.map(withValue) }));

/** For spreadsheets, which recognize UTF-8 by its byte order mark. @param {Api.HttpRecord[]} records */
export function csv(records) {
  const rows = inLogOrder(records).map((record) => {
    const { partition, offset, timestamp_ms, headers } = record;
    const [key, keyBytes] = columns(record.key, record.key_base64, record.key_decoded);
    const [value, valueBytes] = columns(record.value, record.value_base64, record.value_decoded);
    return [`${partition}`, offset, utcTime(timestamp_ms), key, value, JSON.stringify(headers), keyBytes, valueBytes];
  });
  const titles = "\ufeffpartition,offset,time,key,value,headers,key_base64,value_base64\r\n";
  return [titles, ...rows.map((row) => `${row.map(cell).join()}\r\n`)];
}

/** A file is replayed from its first line, whatever order the page shows. @param {Api.HttpRecord[]} records */
const inLogOrder = (records) =>
  records.toSorted((a, b) =>
    (a.partition ?? 0) - (b.partition ?? 0) || Number(BigInt(a.offset ?? 0) - BigInt(b.offset ?? 0)));

/** `JSON.stringify` leaves these control characters, which can steer a terminal. @param {string} json */
const escapeControls = (json) =>
  json.replace(/[\x7f-\x9f]/g, (control) => `\\u00${control.charCodeAt(0).toString(16)}`);

/**
 * Returns a key or a value as text and in base64. A decoded one has both.
 * @param {string | undefined} text @param {string | undefined} base64 @param {Api.DecodedContent | undefined} decoded
 */
function columns(text, base64, { json } = {}) {
  if (json === undefined) return [text, base64];
  const encoded = () => btoa(Array.from(new TextEncoder().encode(text), (byte) => String.fromCharCode(byte)).join(""));
  return [json, base64 ?? encoded()];
}

/** @param {{value?: string, value_base64?: string}} fields */
const withValue = (fields) => (fields.value_base64 ? fields : { ...fields, value: fields.value ?? null });

/**
 * An apostrophe keeps a spreadsheet from running the text, or rounding a long number. In many countries it splits at
 * semicolons and then overlooks the quotes, so a cell can also begin after such a separator.
 */
function cell(text = "") {
  const harmless = text.replace(/(^|[;\t\r\n])(?=(?:[^\S\t\r\n]|")*[=+\-@＝＋－＠])|^(?=\d{16})/g, "$&'");
  return `"${harmless.replaceAll('"', '""')}"`;
}
