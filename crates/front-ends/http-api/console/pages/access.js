// Who may do what: users, access rules and quotas.

import * as api from "../api.js";
import { action } from "../change.js";
import { div, h } from "../dom.js";
import { bytes, command, word } from "../format.js";
import { badge, callout, card, choice, field, filter, heading, table } from "../widgets.js";

/** @import { Change, Values } from "../change.js" */

const OPERATIONS = [
  "read", "write", "create", "delete", "alter", "describe", "describe-configs", "alter-configs", "all",
];
const RESOURCES = ["topic", "group", "subject", "transactional-id", "cluster"];

/** @type {import("../main.js").Page} */
export async function accessPage({ may, login, query: { contains = "" } }) {
  const [{ names }, { rules }, { quotas }] = await Promise.all([api.users(), api.rules(), api.quotas()]);
  const mayChange = may.has("AlterCluster");
  /** @param {string} user */
  const isShown = (user) => user.toLowerCase().includes(contains.toLowerCase());
  const shownRules = rules.filter(({ user }) => user === "*" || isShown(user));
  const shownUsers = names.filter(isShown);
  return [
    heading("Users and rules",
      filter("Any part of a user"),
      mayChange && action("Set a password", setPassword),
      mayChange && action("Add a rule", addRule, "primary")),
    !login.is_required && noLogins(),
    ruleCard(shownRules, may),
    div("pair", userCard(shownUsers, may), quotaCard(quotas)),
  ];
}

const noLogins = () => callout("plain", "This cluster has no logins",
  ["Every client may do all that no rule denies. To try logins, run ", h("code", {}, "highwater dev --secure"), "."]);

/** @param {Api.AccessRule[]} rules @param {Set<string>} may */
function ruleCard(rules, may) {
  return card("Rules", table(rules, [
    ["User", ({ user }) => (user === "*" ? h("i", {}, "everyone") : user)],
    ["Operation", (rule) => badge(rule.deny ? "bad" : "good", `${effectOf(rule)} ${word(rule.operation)}`)],
    ["On", (rule) => [`${word(rule.resource)} `, h("code", {}, pattern(rule))]],
    ["From", (rule) => hostOf(rule) || "anywhere"],
    ["", (rule) => may.has("AlterCluster") && action("Remove", () => removeRule(rule), "small danger"), "number"],
  ]));
}

/** @param {string[]} names @param {Set<string>} may */
function userCard(names, may) {
  return card("Users with a password", table(names, [
    ["User", (name) => name],
    ["", (name) => may.has("AlterCluster") && action("Delete", () => deleteUser(name), "small danger"), "number"],
  ]));
}

/** @param {Api.ListQuotasResponse["quotas"]} quotas */
function quotaCard(quotas) {
  /** @param {string | undefined} limit */
  const perSecond = (limit) => (limit ? `${bytes(limit)}/s` : "no limit");
  return card("Quotas", table(quotas, [
    ["For", ({ user, client_id }) => (user === undefined ? `client ${client_id}` : `user ${user}`)],
    ["Write", (quota) => perSecond(quota.produce_bytes_per_second), "number"],
    ["Read", (quota) => perSecond(quota.consume_bytes_per_second), "number"],
  ]));
}

/** Returns the names that a rule covers, as the command line writes them. @param {Api.AccessRule} rule */
function pattern({ resource, name, prefix }) {
  if (resource === "RESOURCE_KIND_CLUSTER") return "";
  return prefix ? `${name}*` : name;
}

/** @param {Api.AccessRule} rule */
const effectOf = ({ deny }) => (deny ? "deny" : "allow");
/** @param {Api.AccessRule} rule */
const hostOf = ({ host }) => (host === "*" ? "" : host);

/** @param {string} verb @param {Api.AccessRule} rule */
function ruleCommand(verb, rule) {
  const options = { [word(rule.resource)]: pattern(rule) || true, host: hostOf(rule), deny: rule.deny };
  return command(`acl ${verb}`, [rule.user || "USER", word(rule.operation)], options);
}

/** @param {Values} values */
function ruleOf({ user, effect, operation, resource, name }) {
  /** @param {string} text */
  const constant = (text) => text.toUpperCase().replaceAll("-", "_");
  const names = resource === "cluster" ? "" : name;
  // A star alone is the name that matches everything, and no prefix.
  const prefix = names.length > 1 && names.endsWith("*");
  return /** @type {Api.AccessRule} */ ({
    user,
    host: "",
    deny: effect === "deny",
    prefix,
    name: prefix ? names.slice(0, -1) : names,
    operation: `ACCESS_OPERATION_${constant(operation)}`,
    resource: `RESOURCE_KIND_${constant(resource)}`,
  });
}

/** @returns {Change} */
const addRule = () => ({
  title: "Add rule",
  effect: "It applies at once, also to open connections. A rule that denies overrides all that allow.",
  fields: [
    field("User", "user", { required: true, placeholder: "* for everyone" }),
    choice("Effect", "effect", [["allow", "allow"], ["deny", "deny"]]),
    choice("Operation", "operation", OPERATIONS.map((name) => [name, name])),
    choice("Resource", "resource", RESOURCES.map((name) => [name, name])),
    field("Name", "name", { placeholder: "orders, orders-* or *" }),
  ],
  command: (values) => ruleCommand("add", ruleOf(values)),
  run: (values) => api.send("PATCH", ["access-rules"], { add: [ruleOf(values)] }).then(() => "Added the rule."),
});

/** @param {Api.AccessRule} rule @returns {Change} */
const removeRule = (rule) => ({
  title: "Remove rule",
  effect: `This rule will no longer ${effectOf(rule)} "${word(rule.operation)}" on ` +
    `${word(rule.resource)} ${pattern(rule)} for ${rule.user}. That applies at once, also to open connections.`,
  isDestructive: true,
  command: () => ruleCommand("remove", rule),
  run: () => api.send("PATCH", ["access-rules"], { remove: [rule] }).then(() => "Removed the rule."),
});

/** @returns {Change} */
const setPassword = () => ({
  title: "Set password",
  effect: "This creates the user. If it exists, all clients with its old password are logged out.",
  fields: [
    field("User", "name", { required: true }),
    field("Password", "password", { required: true, type: "password", autocomplete: "new-password" }),
  ],
  command: ({ name }) => command("user create", [name || "NAME"], { "password-file": "password.txt" }),
  async run({ name, password }) {
    await api.send("PUT", ["users", name], { password });
    return `Set the password of ${name}.`;
  },
});

/** @param {string} name @returns {Change} */
const deleteUser = (name) => ({
  title: "Delete user",
  effect: `This deletes the password, the rules and the quota of ${name}. ` +
    "That applies at once, also to open connections.",
  isDestructive: true,
  command: () => command("user delete", [name]),
  async run() {
    const { rules } = await api.rules();
    // Rules and quotas can have Kafka's spelling.
    const spellings = [name, `User:${name}`];
    await api.send("PATCH", ["access-rules"], { remove: rules.filter(({ user }) => spellings.includes(user)) });
    await Promise.all(spellings.map((user) =>
      api.send("POST", ["quotas"], { user, produce_bytes_per_second: 0, consume_bytes_per_second: 0 })));
    await api.send("DELETE", ["users", name]);
    return `Deleted ${name}.`;
  },
});
