// Shows keys, values and headers: JSON with indentation and colors, other text as it is, and binary data as hex.
// JSON is never formatted from its parsed value, because that would round large numbers.

import { div, h, span } from "./dom.js";
import { download } from "./export.js";
import { bytes, time } from "./format.js";
import { button, copy } from "./widgets.js";

/** @import { Child } from "./dom.js" */
/** @typedef {{data: Uint8Array<ArrayBuffer>, text?: string}} Content - Binary data has no text. */

/** More would make the page slow. The rest can be downloaded. */
export const SHOWN_CHARACTERS_MAX = 100_000;
const SHOWN_BYTES_MAX = 4096;
const SHOWN_HEADERS_MAX = 1000;
export const INDENT_MAX = 20;
const LINE_CHARACTERS_MAX = 200;
/** What fits the narrow column of keys. */
const SHORT_KEY_CHARACTERS_MAX = 10;
const JSON_TOKEN = /"(?:[^"\\]|\\.)*"(?:\s*:)?|\{\s*\}|\[\s*\]|[{}[\],]|[^\s{}[\],]+/g;

/**
 * @param {{text?: string, base64?: string}} sent - The API sends one of them.
 * @param {string} [decoder] - With `text` or `hex`, the user has chosen. @returns {Content | undefined}
 */
export function content({ text, base64 }, decoder) {
  if (text === undefined && base64 === undefined) return undefined;
  const data = base64 ? Uint8Array.from(atob(base64), (byte) => byte.charCodeAt(0)) : new TextEncoder().encode(text);
  const decoded = text ?? new TextDecoder().decode(data);
  const hasControls = /(?![\t\n\r])\p{Cc}/u.test(decoded);
  const isInvalidUtf8 = text === undefined && decoded.includes("\ufffd");
  const isBinary = decoder === "hex" || (decoder !== "text" && (hasControls || isInvalidUtf8));
  return { data, text: isBinary ? undefined : decoded };
}

/** @param {Api.DecodedContent | undefined} decoded @returns {Content | undefined} */
export const decodedContent = ({ json } = {}) =>
  (json === undefined ? undefined : { data: new TextEncoder().encode(json), text: json });

/** One line. @param {Content | undefined} shown */
export function summary(shown, ifAbsent = "none", length = LINE_CHARACTERS_MAX) {
  if (!shown?.data.length) return h("i", { class: "muted" }, shown ? "empty" : ifAbsent);
  const text = shown.text ?? hex(shown.data.subarray(0, length));
  return h("code", { class: shown.text ? "" : "json-literal" }, text.slice(0, length), text.length > length && "…");
}

/** The titles above `entry`. @param {string[]} titles */
export const entryTitles = (...titles) => div("entry-titles", titles.map((title) => span("", title)));

/**
 * A record or message as one line, which opens to show all of it.
 * @param {string} position @param {string | undefined} timestamp @param {Node[]} cells @param {() => Child} details
 */
export function entry(position, timestamp, cells, details) {
  // Formatting a large value takes time, so the details are only built when the entry is first opened.
  const ontoggle = () => {
    if (element.children.length === 1) element.append(div("details", details()));
  };
  const hasLongKey = (cells[0].textContent ?? "").length > SHORT_KEY_CHARACTERS_MAX;
  /** @type {HTMLDetailsElement} */
  const element = h("details", { class: hasLongKey ? "entry long-key" : "entry", ontoggle },
    h("summary", {}, span("", position), span("muted", time(timestamp)), cells));
  return element;
}

/** @param {{key: string, value: Content | undefined}[]} headers */
export function headerList(headers) {
  const rows = headers.slice(0, SHOWN_HEADERS_MAX).map(({ key, value }) =>
    div("", h("dt", {}, key), h("dd", {}, summary(value, "none", SHOWN_BYTES_MAX))));
  const title = rows.length < headers.length ? `The first ${rows.length} headers` : "Headers";
  return rows.length > 0 && div("", h("h3", {}, title), h("dl", { class: "facts" }, rows));
}

/** @param {string} title @param {Content | undefined} shown @param {Node} [decoder] - If it was decoded. */
export function whole(title, shown, decoder) {
  if (!shown) return false;
  const { data, text } = shown;
  const isCut = text === undefined ? data.length > SHOWN_BYTES_MAX : text.length > SHOWN_CHARACTERS_MAX;
  const json = text && !isCut && isJson(text) && formatted(text);
  const textKind = json ? "JSON" : "text";
  const kind = text === undefined ? "binary" : textKind;
  const about = ` ${kind}, ${bytes(data.length)}${isCut ? ", of which this is the start" : ""}`;
  const plain = () => text?.slice(0, SHOWN_CHARACTERS_MAX) ?? dump(data);
  return div("",
    div("bar",
      h("h3", {}, title, span("muted", about, decoder && [", decoded ", decoder])),
      text && button("Copy", () => copy(text), "small"),
      button("Download", () => download(`${title.toLowerCase()}.${decoder ? "json" : "bin"}`, [data]), "small")),
    h("pre", { class: kind, tabindex: 0 }, json || plain()));
}

/** @param {string} text */
export function isJson(text) {
  try {
    return typeof JSON.parse(text) === "object";
  } catch {
    return false;
  }
}

/** A name includes its colon. @param {string} json @returns {string[]} */
export const jsonTokens = (json) => json.match(JSON_TOKEN) ?? [];

/** @param {string} json */
function formatted(json) {
  let depth = 0;
  /** @param {number} change */
  const newLine = (change) => {
    depth += change;
    return `\n${"  ".repeat(Math.min(depth, INDENT_MAX))}`;
  };
  return jsonTokens(json).map((token) => {
    if (token === "{" || token === "[") return token + newLine(1);
    if (token === "}" || token === "]") return newLine(-1) + token;
    if (token === ",") return token + newLine(0);
    if (token.endsWith(":")) return span("json-name", `${token} `);
    return span(token.startsWith('"') ? "json-string" : "json-literal", token);
  });
}

/** @param {Uint8Array} data */
const hex = (data) => Array.from(data, (byte) => byte.toString(16).padStart(2, "0")).join(" ");

/** @param {Uint8Array} data */
function dump(data) {
  const rows = [];
  for (let start = 0; start < Math.min(data.length, SHOWN_BYTES_MAX); start += 16) {
    const row = data.subarray(start, start + 16);
    const letters = String.fromCharCode(...row).replace(/[^ -~]/g, ".");
    rows.push(`${start.toString(16).padStart(4, "0")}  ${hex(row).padEnd(47)}  ${letters}`);
  }
  return rows.join("\n");
}
