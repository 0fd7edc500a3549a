// Draws metrics over time. The legend shows the newest values, or those under the pointer or the arrow keys.

import { div, h, span, svg, update } from "./dom.js";
import { clock } from "./format.js";
import { here, withQuery } from "./location.js";
import { switcher } from "./widgets.js";
import { zoneName } from "./zone.js";

/** @typedef {Api.GetMetricHistoryResponse} History */
/** @typedef {(value: number) => string} Format */
/** @typedef {{label: string, values: (number | undefined)[]}} Line - An undefined value leaves a gap. */

/** The axis of a node that has just started grows from here, so that its first values do not crowd into a corner. */
const STEPS_MIN = 13;
/** Without a write, there is no latency. */
const UNKNOWN_IF_ZERO = ["METRIC_PRODUCE_P50_MS", "METRIC_PRODUCE_P99_MS"];
/** How many steps each key moves the cursor into the past. @type {Record<string, number>} */
const KEY_STEPS = { ArrowLeft: 1, ArrowRight: -1 };

/** @param {History} history @param {Api.Metric} metric @param {string} [name] */
export function valuesIn(history, metric, name) {
  const ofMetric = history.series.filter((series) => series.metric === metric);
  const series = name === undefined ? ofMetric[0] : ofMetric.find((series) => series.name === name);
  return series?.values ?? [];
}

/**
 * While the part of a node is missing, a sum is too low, and 0 says nothing.
 * @param {{errors: Api.ErrorDetail[]}} response @param {Format} format @returns {Format}
 */
export function sampled({ errors }, format) {
  if (!errors.length) return format;
  return (value) => (value ? `≥ ${format(value)}` : "unknown");
}

/** @param {Node[]} all */
export function charts(...all) {
  const isDay = here().query.period === "day";
  const period = switcher("Period", "segments", [
    { title: "10 minutes", href: withQuery({ period: undefined }), isCurrent: !isDay },
    { title: "24 hours", href: withQuery({ period: "day" }), isCurrent: isDay },
  ]);
  return h("section", {}, div("bar", h("h2", {}, "Activity"), period), div("charts", all));
}

/**
 * @param {string} title @param {History} history @param {Format} format
 * @param {Record<string, Api.Metric>} metrics - By the label of their line.
 */
export function chart(title, history, format, metrics) {
  const lines = Object.entries(metrics).map(([label, metric]) => ({ label, values: knownValues(history, metric) }));
  const steps = Math.max(STEPS_MIN, ...lines.map(({ values }) => values.length));
  const highest = Math.max(0, ...lines.flatMap(({ values }) => values.map((value) => value ?? 0)));
  const top = roundedUp(highest);
  /** @param {number} back - Steps before the last. */
  const timeAt = (back) => clock(Number(history.end_ms) - back * history.step_ms);
  /** @param {number} back */
  const draw = (back) => [
    h("figcaption", {}, h("h3", {}, title), back > 0 && span("muted", timeAt(back))),
    legend(lines, sampled(history, format), back),
    div("scale", span("", format(top)), span("", format(top / 2)), span("", "0")),
    plot(steps,
      svg("path", { class: "grid", d: [0, 50, 100].map((y) => `M0 ${y}H${steps - 1}`).join("") }),
      lines.map(({ values }, index) => line(values, steps, top, index)).reverse(),
      back > 0 && svg("path", { class: "cursor", d: `M${steps - 1 - back} 0V100` })),
    div("times",
      span("", `${timeAt(steps - 1)} ${zoneName()}`),
      span("", lines[0].values.length ? "now" : "no samples yet")),
  ];
  return figureWithCursor(title, steps, draw);
}

/** @param {History} history @param {Api.Metric} metric */
function knownValues(history, metric) {
  const values = valuesIn(history, metric);
  // While a node is missing, 0 may only mean that it had all the load.
  return UNKNOWN_IF_ZERO.includes(metric) || history.errors.length ? values.map((value) => value || undefined) : values;
}

/** @param {Line[]} lines @param {Format} format @param {number} back */
function legend(lines, format, back) {
  return div("legend", lines.map(({ label, values }, index) => {
    const value = values.at(-1 - back);
    return span(`line-${index}`, h("b", {}, value === undefined ? "–" : format(value)), ` ${label}`);
  }));
}

/**
 * Draws the figure again whenever the pointer or a key selects another step.
 * @param {string} title @param {number} steps @param {(back: number) => Node[]} draw
 */
function figureWithCursor(title, steps, draw) {
  let shown = 0;
  /** @param {Element} figure @param {number} back */
  const show = (figure, back) => {
    shown = Math.max(0, Math.min(back, steps - 1));
    update(figure, draw(shown));
  };
  return h("figure", {
    class: "card chart",
    tabindex: 0,
    "aria-label": title,
    onpointermove: ({ currentTarget, clientX }) => {
      const { right, width } = currentTarget.querySelector("svg").getBoundingClientRect();
      show(currentTarget, Math.round(((right - clientX) / width) * (steps - 1)));
    },
    onpointerleave: ({ currentTarget }) => show(currentTarget, 0),
    onkeydown: ({ currentTarget, key }) => show(currentTarget, shown + (KEY_STEPS[key] ?? 0)),
  }, draw(0));
}

/** The newest value with its course, for a table. @param {number[]} values @param {Format} format */
export function trend(values, format, last = values.at(-1)) {
  const steps = Math.max(2, values.length);
  const top = Math.max(0, ...values) || 1;
  return span("trend", last === undefined ? "–" : format(last), plot(steps, line(values, steps, top, 0)));
}

/** @param {number} steps @param {import("./dom.js").Child[]} children */
function plot(steps, ...children) {
  const attributes = { viewBox: `0 0 ${steps - 1} 100`, preserveAspectRatio: "none", "aria-hidden": "true" };
  return svg("svg", attributes, ...children);
}

/** @param {Line["values"]} values @param {number} steps @param {number} top @param {number} color */
function line(values, steps, top, color) {
  let stroke = "";
  let area = "";
  values.forEach((value, index) => {
    if (value === undefined) return;
    const x = steps - values.length + index;
    const y = (100 - (100 * value) / top).toFixed(1);
    const followsGap = values[index - 1] === undefined;
    const precedesGap = values[index + 1] === undefined;
    if (followsGap) {
      stroke += `M${x} ${y}`;
      area += `M${x} 100`;
    }
    stroke += `L${x} ${y}`;
    area += `L${x} ${y}`;
    if (precedesGap) area += "V100Z";
  });
  return svg("g", { class: `line-${color}` }, svg("path", { class: "area", d: area }), svg("path", { d: stroke }));
}

/** Returns an end for the axis whose half is a round number too. @param {number} value */
function roundedUp(value) {
  const unit = 10 ** Math.floor(Math.log10(Math.max(value, 1)));
  if (value === unit && unit > 1) return unit;
  const factor = [2, 4, 6, 8].find((factor) => value <= factor * unit) ?? 10;
  return factor * unit;
}
