// Who is connected, in any protocol and to any node.

import * as api from "../api.js";
import { h, span } from "../dom.js";
import { duration } from "../format.js";
import { badge, card, filter, gaps, heading, link, omitted, table, unlessUnknown } from "../widgets.js";

/** @type {import("../main.js").Page} */
export async function connectionsPage({ query }) {
  const listed = await api.connections(query.contains);
  const connections = table(listed.connections, [
    ["Client", clientName],
    ["User", ({ user }) => user || span("muted", "none")],
    ["Protocol", ({ protocol, is_encrypted }) => [badge("plain", protocol), " ", is_encrypted && badge("good", "TLS")]],
    ["Virtual host", ({ virtual_host }) => virtual_host && link("hosts", virtual_host)],
    ["Address", ({ address }) => address],
    ["Node", ({ node_id }) => node_id, "number"],
    ["Open for", ({ age_ms }) => duration(age_ms), "number"],
  ], unlessUnknown(listed, "No connection matches."));
  return [
    heading("Connections", filter("Client, user or address")),
    gaps(listed),
    card("", connections, omitted(listed.connections, listed.total)),
  ];
}

/** A client chooses its own name, which can be of any length. @param {Api.OpenConnection} connection */
function clientName({ client }) {
  return client ? h("span", { class: "clipped", title: client }, client) : span("muted", "unnamed");
}
