// Draws metrics over time. The legend shows the newest values, or those under the pointer or the arrow keys.

import { div, h, span, svg, update } from "./dom.js";
import { clock } from "./format.js";
import { here, withQuery } from "./location.js";
import { switcher } from "./widgets.js";

/** @typedef {Api.GetMetricHistoryResponse} History */
/** @typedef {(value: number) => string} Format */

/** The axis of a node that has just started grows from here, so that its first values do not crowd into a corner. */
const STEPS_MIN = 13;
/** Without a write, there is no latency. */
const UNKNOWN_IF_ZERO = ["METRIC_PRODUCE_P50_MS", "METRIC_PRODUCE_P99_MS"];

/** @param {History} history @param {Api.Metric} metric @param {string} [name] */
export function valuesIn(history, metric, name) {
  return history.series.find((series) => series.metric === metric && series.name === (name ?? series.name))?.values ?? [];
}

/** @param {Node[]} all */
export function charts(...all) {
  const isDay = here().query.period === "day";
  const period = switcher("Period", [
    ["10 minutes", withQuery({ period: undefined }), !isDay],
    ["24 hours", withQuery({ period: "day" }), isDay],
  ], "segments");
  return h("section", {}, div("bar", h("h2", {}, "Activity"), period), div("charts", all));
}

/** @param {string} title @param {History} history @param {Format} format @param {Record<string, Api.Metric>} metrics */
export function chart(title, history, format, metrics) {
  const lines = Object.entries(metrics).map(([label, metric]) => ({
    label,
    values: valuesIn(history, metric).map((value) => (!value && UNKNOWN_IF_ZERO.includes(metric) ? undefined : value)),
  }));
  const steps = Math.max(STEPS_MIN, ...lines.map(({ values }) => values.length));
  const top = roundedUp(Math.max(0, ...lines.flatMap(({ values }) => values.map((value) => value ?? 0))));
  /** @param {number} back - Steps before the last. */
  const timeAt = (back) => clock(Number(history.end_ms) - back * history.step_ms);
  /** @param {number} back */
  const draw = (back) => [
    h("figcaption", {}, h("h3", {}, title), back > 0 && span("muted", timeAt(back))),
    div("legend", lines.map(({ label, values }, index) => {
      const value = values.at(-1 - back);
      return span(`line-${index}`, h("b", {}, value === undefined ? "–" : format(value)), ` ${label}`);
    })),
    div("scale", [top, top / 2].map((value) => span("", format(value))), span("", "0")),
    plot(steps,
      svg("path", { class: "grid", d: [0, 50, 100].map((y) => `M0 ${y}H${steps - 1}`).join("") }),
      lines.map(({ values }, index) => line(values, steps, top, index)).reverse(),
      back > 0 && svg("path", { class: "cursor", d: `M${steps - 1 - back} 0V100` })),
    div("times", span("", `${timeAt(steps - 1)} UTC`), span("", lines[0].values.length ? "now" : "no samples yet")),
  ];
  let shown = 0;
  /** @param {Element} figure @param {number} back */
  const show = (figure, back) => update(figure, draw((shown = Math.max(0, Math.min(back, steps - 1)))));
  return h("figure", {
    class: "card chart", tabindex: 0, "aria-label": title,
    onpointermove: ({ currentTarget, clientX }) => {
      const { right, width } = currentTarget.querySelector("svg").getBoundingClientRect();
      show(currentTarget, Math.round(((right - clientX) / width) * (steps - 1)));
    },
    onpointerleave: ({ currentTarget }) => show(currentTarget, 0),
    onkeydown: ({ currentTarget, key }) => show(currentTarget, shown + Number(key === "ArrowLeft") - Number(key === "ArrowRight")),
  }, draw(0));
}

/** The newest value with its course, for a table. @param {number[]} values @param {Format} format */
export function trend(values, format, last = values.at(-1)) {
  const [steps, top] = [Math.max(2, values.length), Math.max(0, ...values) || 1];
  return span("trend", last === undefined ? "–" : format(last), plot(steps, line(values, steps, top, 0)));
}

/** @param {number} steps @param {import("./dom.js").Child[]} children */
function plot(steps, ...children) {
  return svg("svg", { viewBox: `0 0 ${steps - 1} 100`, preserveAspectRatio: "none", "aria-hidden": "true" }, ...children);
}

/** @param {(number | undefined)[]} values @param {number} steps @param {number} top @param {number} color */
function line(values, steps, top, color) {
  let [stroke, area] = ["", ""];
  values.forEach((value, index) => {
    if (value === undefined) return;
    const [x, y] = [steps - values.length + index, (100 - (100 * value) / top).toFixed(1)];
    const [begins, ends] = [values[index - 1] === undefined, values[index + 1] === undefined];
    stroke += `${begins ? `M${x} ${y}` : ""}L${x} ${y}`;
    area += `${begins ? `M${x} 100` : ""}L${x} ${y}${ends ? "V100Z" : ""}`;
  });
  return svg("g", { class: `line-${color}` }, svg("path", { class: "area", d: area }), svg("path", { d: stroke }));
}

/** Returns an end for the axis whose half is a round number too. @param {number} value */
function roundedUp(value) {
  const unit = 10 ** Math.floor(Math.log10(Math.max(value, 1)));
  return unit * (value === unit && unit > 1 ? 1 : ([2, 4, 6, 8].find((factor) => value <= factor * unit) ?? 10));
}
