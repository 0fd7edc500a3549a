// The subjects of the registry or of a topic, and the schema behind an id.

import * as api from "../api.js";
import { action } from "../change.js";
import { h, span } from "../dom.js";
import { command } from "../format.js";
import { badge, card, filter, firstSteps, heading, link, pager, table } from "../widgets.js";
import { registerSchema, setLevel } from "./schema_changes.js";
import { FORMATS, schemaCards, schemaLink, versionLink } from "./schema_text.js";

/** @param {{is_deleted: boolean}} subjectOrVersion */
export const deletedBadge = ({ is_deleted }) => is_deleted && badge("warn", "deleted");

/** @type {import("../main.js").Page} */
export async function schemasPage({ query: { id } }) {
  if (id) return schemaPage(id);
  const [{ subjects, has_more }, settings, may] =
    await Promise.all([api.subjects(), api.schemaSettings(""), api.subjectRights("")]);
  // The right to write to a topic covers its subjects.
  const mayRegister = may.has("RegisterSchema") || may.has("Produce");
  return [
    heading("Schemas", filter("Any part of a subject"),
      mayRegister && action("Register a schema", () => registerSchema(""), "primary"),
      may.has("AlterClusterSettings") && action("Set the default level", () => setLevel("", settings))),
    card("", subjectTable(subjects, "orders"), pager(has_more ? subjects.at(-1)?.name : undefined)),
  ];
}

/** Serializers add `key`, `value` or a record's name to the topic's. None of them has a dash. @param {string} topic */
export async function subjectsOfTopic(topic) {
  const { subjects, has_more } = await api.subjectsStartingWith(`${topic}-`);
  return { subjects: subjects.filter(({ name }) => !name.includes("-", topic.length + 1)), has_more };
}

/** @param {string} topic */
export async function schemasTab(topic) {
  const subject = `${topic}-value`;
  const [{ subjects, has_more }, may] = await Promise.all([subjectsOfTopic(topic), api.subjectRights(subject)]);
  const more = has_more && span("muted", "There may be more: filter the list of all schemas.");
  const register = may.has("RegisterSchema") && action("Register a schema", () => registerSchema(subject));
  return card("", subjectTable(subjects, topic), (more || register) && h("footer", {}, more, register));
}

/** @param {Api.SubjectSummary[]} subjects @param {string} topic - For the example. */
function subjectTable(subjects, topic) {
  const ifEmpty = firstSteps("No subjects that you may see", "Serializers register their schemas here. Or add one:",
    command("schema register", [`${topic}-value`, "schema.avsc"]));
  return table(subjects, [
    ["Subject", (subject) => span("list", link("schemas", subject.name), deletedBadge(subject))],
    ["Format", ({ format }) => FORMATS[format].title],
    ["Compatibility", ({ compatibility }) => compatibility],
    ["Latest version", ({ latest_version }) => latest_version, "number"],
    ["Id", ({ latest_id }) => schemaLink(latest_id), "number"],
  ], ifEmpty);
}

/** @param {string} id */
async function schemaPage(id) {
  const schema = await api.schema(id);
  // Without the registry's leader, a node still knows the schema, but cannot list anything.
  const versions = await api.versions({ id }).catch(api.asFailure);
  const isUnknown = versions instanceof api.Failure;
  const usages = table(isUnknown ? [] : versions, [
    ["Subject", (version) => span("list", versionLink(version, version.subject), deletedBadge(version))],
    ["Version", ({ version }) => version, "number"],
  ], isUnknown ? `Unknown: ${versions.message}` : "None that you may see.");
  return [heading(`Schema ${id}`), card("Subjects", usages), schemaCards(schema)];
}
