// RabbitMQ's virtual hosts: who may do what in them, their policies, and the choice of one on other pages.

import * as api from "../api.js";
import { div, h, span } from "../dom.js";
import { go, here, href } from "../location.js";
import { badge, callout, card, figures, filter, heading, link, table } from "../widgets.js";

const DEFAULT_HOST = "/";

/** @type {import("../main.js").Page} */
export async function hostsPage() {
  const hosts = (await api.hosts()).filter(matchesFilter);
  return [
    heading("Virtual hosts", filter()),
    card("", table(hosts, [
      ["Virtual host", (name) => link("hosts", name)],
      ["Contents", (name) => span("list", contents(name))],
    ], "No virtual host that you may use matches.")),
  ];
}

/** @type {import("../main.js").Page} */
export async function hostPage({ name, may }) {
  if (!(await api.hosts()).includes(name)) throw new api.Failure(404, `You can use no virtual host '${name}'`);
  /** @param {string} kind @param {string} needs */
  const list = (kind, needs) => (may.has(needs) ? api.definitions(kind, name) : undefined);
  const [permissions, ofTopics, limits, policies, ofOperator] = await Promise.all([
    list("permissions", "ManageHosts"), list("topic_permissions", "ManageHosts"), list("vhost_limits", "ManageHosts"),
    list("policies", "ManagePolicies"), list("operator_policies", "ManagePolicies"),
  ]);
  return [
    heading(name, ...contents(name, "button")),
    !permissions && callout("plain", "Only administrators see permissions, and only policymakers see policies"),
    limits?.[0] && figures(limits[0].value),
    permissions && card("Permissions", table(permissions, [
      ["User", ({ user }) => user],
      ["Configure", ({ configure }) => granted(configure)],
      ["Write", ({ write }) => granted(write)],
      ["Read", ({ read }) => granted(read)],
    ], "None. Only access rules open this host.")),
    ofTopics?.[0] && card("Topic permissions", table(ofTopics, [
      ["User", ({ user }) => user],
      ["Exchange", ({ exchange }) => exchange],
      ["Write", ({ write }) => granted(write)],
      ["Read", ({ read }) => granted(read)],
    ])),
    policies && card("Policies", policyTable("Policy", policies)),
    ofOperator?.[0] && card("Operator policies", policyTable("Operator policy", ofOperator)),
  ];
}

/** Returns a choice of hosts, if there is any but `/`. Leads a user who cannot use `/` to their first one. */
export async function hostChoice() {
  const { section, query } = here();
  const hosts = await api.hosts().catch((error) => {
    // The list of queues matters most while the cluster is in trouble.
    if (!api.asFailure(error).isTransient) throw error;
    return [query.vhost || DEFAULT_HOST];
  });
  const isStillHere = here().section === section && !here().name && !here().query.vhost;
  if (isStillHere && hosts.length && !hosts.includes(DEFAULT_HOST)) {
    location.replace(href([section], { ...query, vhost: hosts[0] }));
  }
  const current = here().query.vhost || DEFAULT_HOST;
  /** @param {{target: HTMLSelectElement}} event */
  const onchange = ({ target }) => go(href([section], { vhost: target.value }));
  const options = hosts.map((value) => h("option", { value, selected: value === current }, value));
  return hosts.some((name) => name !== DEFAULT_HOST) &&
    h("label", { class: "host" }, span("", "Virtual host"), h("select", { name: "vhost", onchange }, options));
}

/** Tells apart the pages of equal names in two hosts. */
export function hostBadge() {
  const { vhost } = here().query;
  return vhost && badge("plain", span("", "in ", link("hosts", vhost)));
}

/** For lists that the node returns whole. @param {string} name */
export const matchesFilter = (name) => name.toLowerCase().includes(here().query.contains?.toLowerCase() ?? "");

/** Shows arguments, or what a policy sets. @param {Record<string, unknown>} values */
export const settings = (values) =>
  div("list", Object.entries(values).map(([name, value]) => h("code", {}, `${name}=${JSON.stringify(value)}`)));

/** @param {string} vhost @param {string} [style] */
const contents = (vhost, style) => [
  h("a", { class: style, href: href(["queues"], { vhost }) }, "Its queues"),
  h("a", { class: style, href: href(["exchanges"], { vhost }) }, "Its exchanges"),
];

/** @param {string} pattern */
const granted = (pattern) => (pattern ? h("code", {}, pattern) : span("muted", "nothing"));

/** @param {string} title @param {any[]} policies */
function policyTable(title, policies) {
  return table(policies, [
    [title, ({ name }) => name],
    ["Pattern", ({ pattern }) => h("code", {}, pattern)],
    ["Applies to", (policy) => policy["apply-to"]],
    ["Sets", ({ definition }) => settings(definition)],
    ["Priority", ({ priority }) => priority, "number"],
  ]);
}
