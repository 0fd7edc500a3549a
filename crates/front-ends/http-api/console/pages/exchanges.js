// Exchanges, and where their bindings lead.

import * as api from "../api.js";
import { h, span } from "../dom.js";
import { count } from "../format.js";
import { badge, card, figures, filter, heading, link, omitted, table } from "../widgets.js";
import { hostBadge, hostChoice, matchesFilter, settings } from "./hosts.js";

/** @type {import("../main.js").Page} */
export async function exchangesPage() {
  const choice = await hostChoice();
  const { exchanges } = await api.exchanges();
  return [
    heading("Exchanges", choice, filter()),
    card("", table(exchanges.filter(({ name }) => matchesFilter(name)), [
      ["Exchange", ({ name }) => (name ? link("exchanges", name) : span("muted", "the default exchange"))],
      ["Type", ({ type }) => type],
      ["Properties", properties],
      ["Bindings", ({ name, binding_count }) => (name ? count(binding_count) : "every queue"), "number"],
    ], "No name matches.")),
  ];
}

/** @type {import("../main.js").Page} */
export async function exchangePage({ name }) {
  const [exchange] = (await api.exchanges(name)).exchanges;
  if (!exchange) throw new api.Failure(404, `There is no exchange '${name}'`);
  const { type, bindings, binding_count } = exchange;
  return [
    heading(name, hostBadge()),
    card("Settings", figures({ Type: type, Properties: properties(exchange) }, "facts")),
    card("Bindings", table(bindings, [
      ["To", ({ destination, is_to_exchange }) =>
        (is_to_exchange ? ["exchange ", link("exchanges", destination)] : link("queues", destination))],
      [type === "x-consistent-hash" ? "Weight" : "Routing key", ({ routing_key }) => h("code", {}, routing_key)],
      ["Arguments", (binding) => settings(JSON.parse(binding.arguments))],
    ]), omitted(bindings, binding_count)),
  ];
}

/** @param {Api.Exchange} exchange */
function properties(exchange) {
  return span("list",
    badge("plain", exchange.is_durable ? "durable" : "transient"),
    exchange.is_auto_delete && badge("plain", "auto-delete"),
    exchange.is_internal && badge("plain", "internal"),
    settings(JSON.parse(exchange.arguments)));
}
