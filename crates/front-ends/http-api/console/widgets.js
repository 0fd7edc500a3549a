// The parts that all pages are made of.

import { byId, div, h, span, update, valuesOf } from "./dom.js";
import { count } from "./format.js";
import { go, here, href, withQuery } from "./location.js";

/** @import { Child, Leaf } from "./dom.js" */
/** @typedef {"good" | "warn" | "bad" | "plain"} Tone */
/** @template T @typedef {[title: string, cell: (row: T) => Child, style?: "number"]} Column */
/** @typedef {{first: number, go: (first: number) => void}} Paging - The first row shown, and how to change it. */

/** A browser lays out this many rows without a noticeable delay. */
const ROWS_PER_PAGE = 100;
/** A large cluster could otherwise fill the page with one message for each node. */
const GAPS_SHOWN = 5;
const TOAST_MS = 6000;
let toastTimer = 0;

/** The head of a page. Below a list, it links back to that list. @param {string} title @param {Leaf[]} actions */
export function heading(title, ...actions) {
  const { section, name } = here();
  const back = name && h("a", { class: "back", href: href([section]) }, section);
  return h("header", {}, div("title", back, h("h1", {}, title)), div("actions", actions));
}

/** @param {string} label @param {string} style @param {{title: string, href: string, isCurrent: boolean}[]} choices */
export function switcher(label, style, choices) {
  const links = choices.map(({ title, href, isCurrent }) =>
    h("a", { href, "aria-current": isCurrent && "true" }, title));
  return h("nav", { class: style, "aria-label": label }, links);
}

/** @param {Record<string, string | false>} titles - By their part of the address. */
export function tabs(titles) {
  const { section, name, tab } = here();
  const choices = Object.entries(titles).flatMap(([part, title]) =>
    title ? { title, href: href([section, name, part]), isCurrent: part === tab } : []);
  return switcher("Views", "tabs", choices);
}

/** @param {string} title @param {Child[]} children */
export function card(title, ...children) {
  return h("section", { class: "card", "aria-label": title || undefined }, title && h("h2", {}, title), ...children);
}

/** @param {Record<string, Child>} values - Absent ones are left out. @param {"figures" | "facts"} style */
export function figures(values, style = "figures") {
  const shown = Object.entries(values).filter(([, value]) => value || value === 0);
  return h("dl", { class: style }, shown.map(([name, value]) => div("", h("dt", {}, name), h("dd", {}, value))));
}

/**
 * @template T
 * @param {T[]} rows @param {Column<T>[]} columns @param {Leaf} ifEmpty
 * @param {Paging} [paging] - By default, the address holds the first row.
 */
export function table(rows, columns, ifEmpty = "None.", paging) {
  if (!rows.length) return div("empty", ifEmpty);
  paging ??= pagingByAddress(columns.map(([title]) => title));
  const first = paging.first > 0 && paging.first < rows.length ? paging.first : 0;
  const end = Math.min(first + ROWS_PER_PAGE, rows.length);
  const head = h("tr", {}, columns.map(([title, , style]) => h(title ? "th" : "td", { class: style }, title)));
  const body = rows.slice(first, end).map((row) =>
    h("tr", {}, columns.map(([, cell, style]) => h("td", { class: style }, cell(row)))));
  const footer = rows.length > ROWS_PER_PAGE && h("footer", {},
    span("muted", `${count(first + 1)} to ${count(end)} of ${count(rows.length)}`),
    first > 0 && button("Previous rows", () => paging.go(first - ROWS_PER_PAGE)),
    end < rows.length && button("Next rows", () => paging.go(end)));
  const element = h("table", {}, h("thead", {}, head), h("tbody", {}, body));
  return div("", h("div", { class: "scroll", tabindex: 0 }, element), footer);
}

/** The first two titles tell the tables of a page apart. @param {string[]} titles @returns {Paging} */
function pagingByAddress(titles) {
  const key = titles.slice(0, 2).join("-").toLowerCase();
  return { first: Number(here().query[key]), go: (first) => go(withQuery({ [key]: first })) };
}

/** For a list that the node returns page by page. @param {string | undefined} next */
export function pager(next, key = "after") {
  const isFirst = !here().query[key];
  return (next || !isFirst) && h("footer", {},
    !isFirst && h("a", { class: "button", href: withQuery({ [key]: undefined }) }, "First page"),
    next && h("a", { class: "button", href: withQuery({ [key]: next }) }, "Next page"));
}

/** For a list of which the node returns only the start. @param {unknown[]} listed @param {number} total */
export function omitted(listed, total) {
  const more = total - listed.length;
  return more > 0 && h("footer", { class: "muted" }, `${count(more)} more are not listed.`);
}

export function filter(label = "Any part of a name") {
  const value = here().query.contains;
  const placeholder = `${label}…`;
  const input = h("input", { type: "search", name: "contains", value, placeholder, "aria-label": label });
  return form("filter", (values) => go(withQuery({ ...values, after: undefined })), input);
}

/** @param {string} style @param {(values: Record<string, string>) => unknown} submit @param {Child[]} children */
export function form(style, submit, ...children) {
  /** @param {SubmitEvent & {target: HTMLFormElement}} event */
  const onsubmit = (event) => {
    event.preventDefault();
    submit(valuesOf(event.target));
  };
  return h("form", { class: style, onsubmit }, ...children);
}

/** @param {string} label @param {string} name @param {import("./dom.js").Attributes} attributes */
export function field(label, name, { value, ...attributes } = {}) {
  const all = { name, autocomplete: "off", spellcheck: "false", ...attributes };
  const input = attributes.rows ? h("textarea", all) : h("input", { ...all, value });
  if (attributes.rows && value) input.value = String(value);
  return h("label", {}, span("", label), input);
}

/** @param {string} label @param {string} name @param {[value: string, text: string][]} options */
export function choice(label, name, options, current = "") {
  const items = options.map(([value, text]) => h("option", { value, selected: value === current }, text));
  return h("label", {}, span("", label), h("select", { name, "aria-label": label }, items));
}

/** @param {string} text @param {() => unknown} onclick */
export const button = (text, onclick, style = "") => h("button", { type: "button", class: style, onclick }, text);
/** @param {string} section @param {string} name */
export const link = (section, name) => h("a", { href: href([section, name]) }, name);
/** @param {Tone} tone @param {Leaf} text */
export const badge = (tone, text) => span(`badge ${tone}`, text);

/** @param {Tone} tone @param {string} message @param {Child} [advice] */
export function callout(tone, message, advice) {
  const sentence = message.charAt(0).toUpperCase() + message.slice(1);
  return div(`callout ${tone}`, h("strong", {}, sentence), advice && h("p", {}, advice));
}

/** Says which parts of a response are missing. @param {{errors: Api.ErrorDetail[]}[]} responses */
export function gaps(...responses) {
  const messages = new Set(responses.flatMap(({ errors }) => errors.map(({ message }) => message)));
  const shown = [...messages].slice(0, GAPS_SHOWN);
  return shown.length > 0 && callout("warn", "These figures are incomplete", shown.join("; "));
}

/**
 * Returns what stands in the place of an empty list. If a part of the answer is missing, the list may not be empty.
 * @param {{errors: Api.ErrorDetail[]}} listed @param {Leaf} ifComplete
 */
export const unlessUnknown = ({ errors }, ifComplete) =>
  (errors.length ? "Unknown, because a part of the cluster does not answer." : ifComplete);

/** Says how to fill an empty page. @param {string} title @param {string} text @param {string[]} commands */
export function firstSteps(title, text, ...commands) {
  if (here().query.contains || here().query.after) return "No name matches.";
  return div("first-steps", h("h2", {}, title), h("p", {}, text), shell(commands.join("\n")));
}

/** @param {string} text */
export function shell(text) {
  return div("shell", h("code", {}, text), button("Copy", () => copy(text), "small"));
}

/** @param {string} text */
export async function copy(text) {
  try {
    await navigator.clipboard.writeText(text);
    toast("Copied.");
  } catch {
    // A page without TLS has no clipboard.
    prompt("Copy this:", text);
  }
}

/** @param {string} text */
export function toast(text) {
  update(byId("toast"), div("", text));
  clearTimeout(toastTimer);
  toastTimer = setTimeout(() => update(byId("toast")), TOAST_MS);
}
