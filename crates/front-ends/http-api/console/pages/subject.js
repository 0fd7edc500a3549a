// One subject: its settings, its versions, and what changed between two of them.

import * as api from "../api.js";
import { action } from "../change.js";
import { difference } from "../difference.js";
import { div, h, span } from "../dom.js";
import { count } from "../format.js";
import { withQuery } from "../location.js";
import { badge, callout, card, figures, heading, table } from "../widgets.js";
import { deleteVersions, registerSchema, setLevel } from "./schema_changes.js";
import { FORMATS, definitionLines, schemaCards, schemaLink, versionLink } from "./schema_text.js";
import { deletedBadge } from "./schemas.js";

/** @type {import("../main.js").Page} */
export async function subjectPage({ name, query }) {
  const versions = (await api.versions({ subject: name })).reverse();
  const latest = versions.find(({ is_deleted }) => !is_deleted) ?? versions[0];
  const number = query.version ?? latest.version;
  const otherNumber = query.compare ?? versions.find(({ version }) => version < Number(number))?.version;
  const [{ version: shown, referenced_by_ids }, other, settings, may] = await Promise.all([
    api.version(name, number),
    otherNumber ? api.version(name, otherNumber) : undefined,
    api.schemaSettings(name),
    api.subjectRights(name),
  ]);
  /** @param {string} what @param {boolean} isGone @param {number} [version] */
  const deletion = (what, isGone, version) => may.has("DeleteSchemas") &&
    action(`Delete ${what}${isGone ? " permanently" : ""}`, () => deleteVersions(name, isGone, version), "danger");
  return [
    heading(name,
      may.has("RegisterSchema") && action("Add a version", () => registerSchema(name, shown.definition), "primary"),
      may.has("AlterSchemaSettings") && action("Set the level", () => setLevel(name, settings)),
      versions.length > 1 && deletion(`version ${shown.version}`, shown.is_deleted, shown.version),
      deletion("the subject", latest.is_deleted)),
    figures({
      "Shown version": shown.version,
      Format: FORMATS[shown.definition.format].title,
      "Schema id": shown.id,
      Versions: count(versions.length),
    }),
    shown.is_deleted && callout("warn", "This version is deleted", "Records with its id can still be read."),
    div("pair history", versionCard(versions, shown.version, other?.version.version), settingsCard(settings)),
    other && changeCard(other.version, shown),
    schemaCards(shown),
    referenced_by_ids.length > 0 &&
      card("Referenced by", table(referenced_by_ids, [["Schema", (id) => schemaLink(id, `Schema ${id}`)]])),
  ];
}

/** @param {api.Version[]} pair */
function changeCard(...pair) {
  const [older, newer] = pair.toSorted((a, b) => a.version - b.version);
  const changes = difference(definitionLines(older.definition), definitionLines(newer.definition));
  return card(`Changes from version ${older.version} to ${newer.version}`,
    changes ? div("inset", changes) : div("empty", "Both have the same text."));
}

/** @param {Api.SchemaVersion[]} versions @param {number} shown @param {number | undefined} compared */
function versionCard(versions, shown, compared) {
  /** @param {Api.SchemaVersion} listed */
  function role({ version }) {
    if (version === shown) return badge("good", "shown");
    if (version === compared) return badge("plain", "compared");
    return h("a", { href: withQuery({ version: shown, compare: version }) }, `Compare with ${shown}`);
  }
  return card("Versions", table(versions, [
    ["Version", (listed) => span("list", versionLink(listed, `Version ${listed.version}`), deletedBadge(listed))],
    ["Id", ({ id }) => schemaLink(id), "number"],
    ["", role, "number"],
  ]));
}

/** @param {Api.GetSchemaSettingsResponse} settings */
function settingsCard({ own = {}, effective = {} }) {
  /** @param {keyof Api.SchemaSettings} name */
  const value = (name) => effective[name] !== undefined &&
    span("list", h("code", {}, `${effective[name]}`), own[name] !== effective[name] && span("muted", "inherited"));
  return card("Settings", figures({
    Compatibility: value("compatibility"),
    "Compatibility group": value("compatibility_group"),
    Mode: value("mode"),
    Normalize: value("normalize"),
  }, "facts"));
}
