// Numbers, times and commands as text. Units are those of the command line.

import { aheadMs } from "./zone.js";

/** @typedef {string | number | bigint | undefined} Amount - The API sends integers of 64 bits as strings. */

const UNKNOWN = "–";
const EXACT = new Intl.NumberFormat("en");
const COMPACT = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });
/** @type {Record<string, number>} */
const UNITS_MS = { d: 86_400_000, h: 3_600_000, m: 60_000, s: 1000 };

/** @param {Amount} amount */
export function count(amount) {
  if (amount === undefined) return UNKNOWN;
  return EXACT.format(typeof amount === "number" ? Math.round(amount) : BigInt(amount));
}

/** @param {Amount} amount @param {string} noun */
export const counted = (amount, noun) => `${count(amount)} ${noun}${Number(amount) === 1 ? "" : "s"}`;
/** @param {number} amount */
export const compact = (amount) => COMPACT.format(amount);
/** @param {number} amount */
export const rate = (amount) => `${compact(amount)}/s`;
/** @param {Amount[]} amounts */
export const sum = (amounts) => amounts.map((amount) => BigInt(amount ?? 0)).reduce((a, b) => a + b, 0n);

/** @param {Amount} amount */
export function bytes(amount) {
  if (amount === undefined) return UNKNOWN;
  const rounded = Number(Number(amount).toPrecision(3));
  const power = Math.min(Math.floor(Math.log10(Math.max(rounded, 1)) / 3), 4);
  return `${compact(rounded / 1000 ** power)} ${["B", "kB", "MB", "GB", "TB"][power]}`;
}

/** @param {Amount} amount - Milliseconds. */
export function duration(amount) {
  if (amount === undefined) return UNKNOWN;
  const ms = Math.max(Number(amount), 0);
  if (ms < 999.5) return `${compact(ms)} ms`;
  if (ms < UNITS_MS.m) return `${Number((ms / 1000).toFixed(1))} s`;
  const [[large, largeMs], [small, smallMs]] = Object.entries(UNITS_MS).filter(([, unit]) => ms >= unit);
  const rest = Math.floor((ms % largeMs) / smallMs);
  const whole = `${Math.floor(ms / largeMs)}${large}`;
  return rest ? `${whole} ${rest}${small}` : whole;
}

/** @param {Amount} timestamp */
export const ago = (timestamp) => (timestamp ? `${duration(Date.now() - Number(timestamp))} ago` : UNKNOWN);

/** A producer can set any timestamp, also one that is no date. @param {Amount} timestamp */
export function time(timestamp, ahead = aheadMs(Number(timestamp))) {
  const text = /** @type {string | null} */ (new Date(Number(timestamp) + ahead).toJSON());
  return text?.replace("T", " ").slice(0, -1) ?? String(timestamp ?? UNKNOWN);
}

/** @param {Amount} timestamp */
export const utcTime = (timestamp) => time(timestamp, 0);
/** @param {number} timestamp */
export const clock = (timestamp) => time(timestamp).slice(11, 19);

/** Turns `7d` or `64MiB` into the number that the cluster expects. @param {string} setting @param {string} value */
export function withoutUnit(setting, value) {
  const time = setting.endsWith(".ms") && /^(\d+) ?([dhmsDHS])$/.exec(value);
  if (time) {
    const [, amount, unit] = time;
    return String(BigInt(amount) * BigInt(UNITS_MS[unit.toLowerCase()]));
  }
  const size = setting.endsWith(".bytes") && /^(\d+) ?([kmgt])(i?b?)$/.exec(value.toLowerCase());
  if (!size) return value;
  const [, amount, prefix, suffix] = size;
  const base = suffix === "b" ? 1000n : 1024n;
  const power = BigInt("kmgt".indexOf(prefix) + 1);
  return String(BigInt(amount) * base ** power);
}

/** Turns `GROUP_STATE_STABLE` into `stable`. The names of these enums have two words. @param {string} constant */
export const word = (constant) => constant.split("_").slice(2).join("-").toLowerCase();

/** Makes any text one word for a shell. @param {string} text */
export function quoted(text) {
  if (/^[\w@%+:,./-][\w@%+=:,./-]*$/.test(text)) return text;
  if (!/[\p{Cc}\p{Bidi_Control}]/u.test(text)) return `'${text.replaceAll("'", "'\\''")}'`;
  // A terminal would act on a pasted control character, even between quotes.
  const escaped = text.replace(/[\\']/g, "\\$&").replaceAll("\n", "\\n");
  return `$'${escaped.replace(/[\p{Cc}\p{Bidi_Control}]/gu, (found) => encodeURI(found).replaceAll("%", "\\x"))}'`;
}

/**
 * Returns a command line. Leaves out empty options, and keeps a name that begins with a dash from becoming one.
 * @param {string} verb @param {string[]} names @param {Record<string, string | string[] | boolean>} options
 */
export function command(verb, names, options = {}) {
  const flags = Object.entries(options).flatMap(([name, values]) => {
    const given = [values].flat().filter(Boolean);
    return given.map((value) => flag(name, value));
  });
  const words = names.map(quoted);
  const rest = names.some((name) => name.startsWith("-")) ? [...flags, "--", ...words] : [...words, ...flags];
  return ["highwater", verb, ...rest].join(" ");
}

/** @param {string} name @param {string | boolean} value */
function flag(name, value) {
  if (typeof value !== "string") return `--${name}`;
  // After a space, a value that begins with a dash would count as the next option.
  const separator = value.startsWith("-") ? "=" : " ";
  return `--${name}${separator}${quoted(value)}`;
}
