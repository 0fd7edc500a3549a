// Compares two texts line by line.

import { h, span } from "./dom.js";
import { counted } from "./format.js";

/** @typedef {{change?: "ins" | "del", text: string}} Line */

/** Bounds time and memory. Beyond it, all between the first and the last change counts as replaced. */
const COMPARISONS_MAX = 16_000_000;
/** Unchanged lines around a change. */
const CONTEXT_LINES = 4;
/** More would make the page slow. */
const SHOWN_LINES_MAX = 5000;

/** Returns false if nothing differs. @param {string[]} before @param {string[]} after */
export function difference(before, after) {
  const lines = compare(before, after);
  if (!lines.some(({ change }) => change)) return false;
  const isShown = lines.map((_, index) =>
    lines.slice(Math.max(index - CONTEXT_LINES, 0), index + CONTEXT_LINES + 1).some(({ change }) => change));
  const rows = [];
  let hidden = 0;
  for (const [index, { change, text }] of lines.entries()) {
    if (rows.length >= SHOWN_LINES_MAX) {
      rows.push(span("muted", `… ${counted(lines.length - index, "more line")}, which may have changed too`));
      break;
    }
    hidden = isShown[index] ? 0 : hidden + 1;
    if (!hidden) rows.push(h(change ?? "span", {}, text));
    else if (isShown[index + 1] ?? true) rows.push(span("muted", `… ${counted(hidden, "unchanged line")}`));
  }
  return h("pre", { class: "difference", tabindex: 0 }, rows);
}

/** @param {string[]} before @param {string[]} after */
function compare(before, after) {
  // In JSON, a new last item adds a comma to the line before it.
  const [olds, news] = [before, after].map((lines) => lines.map((line) => line.replace(/,$/, "")));
  const shorter = Math.min(olds.length, news.length);
  let start = 0;
  while (start < shorter && olds[start] === news[start]) start += 1;
  let end = 0;
  while (start + end < shorter && olds.at(-1 - end) === news.at(-1 - end)) end += 1;
  const [oldEnd, newEnd] = [olds.length - end, news.length - end];
  const shared = sharedCounts(olds.slice(start, oldEnd), news.slice(start, newEnd));
  /** @type {Line[]} */
  const lines = after.slice(0, start).map((text) => ({ text }));
  for (let old = start, fresh = start; old < oldEnd || fresh < newEnd;) {
    const isRemoved = shared(old - start + 1, fresh - start) >= shared(old - start, fresh - start + 1);
    if (old < oldEnd && fresh < newEnd && olds[old] === news[fresh]) {
      lines.push({ text: after[fresh++] });
      old += 1;
    } else if (old < oldEnd && isRemoved) lines.push({ change: "del", text: before[old++] });
    else lines.push({ change: "ins", text: after[fresh++] });
  }
  return lines.concat(after.slice(newEnd).map((text) => ({ text })));
}

/**
 * Returns a function for the length of the longest common subsequence from two positions on.
 * @param {string[]} olds @param {string[]} news @returns {(old: number, fresh: number) => number}
 */
function sharedCounts(olds, news) {
  if (olds.length * news.length > COMPARISONS_MAX) return () => 0;
  const counts = olds.map(() => new Uint16Array(news.length));
  /** @param {number} old @param {number} fresh */
  const shared = (old, fresh) => counts[old]?.[fresh] ?? 0;
  for (let old = olds.length - 1; old >= 0; old -= 1) {
    for (let fresh = news.length - 1; fresh >= 0; fresh -= 1) {
      counts[old][fresh] = olds[old] === news[fresh]
        ? shared(old + 1, fresh + 1) + 1
        : Math.max(shared(old + 1, fresh), shared(old, fresh + 1));
    }
  }
  return shared;
}
