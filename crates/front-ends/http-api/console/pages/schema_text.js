// Shows a schema, and lays it out so that a changed field is a changed line.

import { INDENT_MAX, SHOWN_CHARACTERS_MAX, isJson, jsonTokens } from "../content.js";
import { div, h, span } from "../dom.js";
import { download } from "../export.js";
import { href } from "../location.js";
import { button, card, copy, table } from "../widgets.js";

/** An object or a list of up to this length stays on one line. */
const LINE_CHARACTERS_MAX = 100;
/** The schema itself and its list of fields always have a line for each item. */
const OPEN_LEVELS = 2;
/** @type {Record<string, {title: string, extension: string}>} */
export const FORMATS = {
  AVRO: { title: "Avro", extension: "avsc" },
  PROTOBUF: { title: "Protobuf", extension: "proto" },
  JSON: { title: "JSON Schema", extension: "json" },
};

/** @param {{subject: string, version: number}} named @param {string} text */
export const versionLink = ({ subject, version }, text) =>
  h("a", { href: href(["schemas", subject], { version }) }, text);
/** @param {number} id */
export const schemaLink = (id, text = `${id}`) => h("a", { href: href(["schemas"], { id }) }, text);

/** @param {{id: number, guid: string, definition: Api.SchemaDefinition}} schema */
export function schemaCards({ id, guid, definition: { format, text, references, metadata, rule_set } }) {
  const { title, extension } = FORMATS[format];
  const bar = div("bar",
    span("muted", `${title} · id ${id} · GUID ${guid}`),
    button("Copy", () => copy(text), "small"),
    button("Download", () => download(`schema-${id}.${extension}`, [text]), "small"));
  return [
    card("Schema", div("inset", bar, listing(text))),
    references.length > 0 && card("References", table(references, [
      ["Name", ({ name }) => h("code", {}, name)],
      ["Subject", (reference) => versionLink(reference, reference.subject)],
      ["Version", ({ version }) => version, "number"],
    ])),
    metadata && card("Metadata", div("inset", listing(metadata))),
    rule_set && card("Rules", div("inset", listing(rule_set))),
  ];
}

/** Returns all that makes one version differ from another. @param {Api.SchemaDefinition} definition */
export const definitionLines = ({ text, references, metadata, rule_set }) => [
  linesOf(text),
  references.map(({ name, subject, version }) => `Reference ${name}: version ${version} of ${subject}`),
  metadata ? ["Metadata:", ...linesOf(metadata)] : [],
  rule_set ? ["Rules:", ...linesOf(rule_set)] : [],
].flat();

/** @param {string} text */
function listing(text) {
  const all = linesOf(text).join("\n");
  const rest = all.length > SHOWN_CHARACTERS_MAX && span("muted", "\n… The rest is too long to show.");
  return h("pre", { tabindex: 0 }, all.slice(0, SHOWN_CHARACTERS_MAX), rest);
}

/** @param {string} text */
export function linesOf(text) {
  if (!isJson(text)) return text.trimEnd().split(/\r?\n/);
  const lines = [""];
  /** The line of each open bracket. @type {number[]} */
  const open = [];
  const indent = () => "  ".repeat(Math.min(open.length, INDENT_MAX));
  for (const token of jsonTokens(text)) {
    if (token === "}" || token === "]") {
      const first = open.pop() ?? 0;
      const items = lines.slice(first + 1, first + LINE_CHARACTERS_MAX).map((line) => line.trimStart());
      const joined = lines[first] + items.join(" ") + token;
      if (open.length >= OPEN_LEVELS && joined.length <= LINE_CHARACTERS_MAX) lines.splice(first, Infinity, joined);
      else lines.push(indent() + token);
      continue;
    }
    lines[lines.length - 1] += token.endsWith(":") ? `${token} ` : token;
    if (token === "{" || token === "[") open.push(lines.length - 1);
    if (token === "{" || token === "[" || token === ",") lines.push(indent());
  }
  return lines;
}
