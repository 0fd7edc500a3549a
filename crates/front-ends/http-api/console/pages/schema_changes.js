// The changes to the registry: a new version, the compatibility level, and deletions.

import * as api from "../api.js";
import { lines, pairs } from "../change.js";
import { div } from "../dom.js";
import { command, quoted } from "../format.js";
import { href } from "../location.js";
import { callout, choice, field } from "../widgets.js";
import { FORMATS, linesOf } from "./schema_text.js";

/** @import { Change, Values } from "../change.js" */

/** @type {[string, string][]} */
const LEVELS = [
  ["BACKWARD", "reads the records of the latest version"],
  ["BACKWARD_TRANSITIVE", "reads the records of all versions"],
  ["FORWARD", "writes what the latest version can read"],
  ["FORWARD_TRANSITIVE", "writes what all versions can read"],
  ["FULL", "both, with the latest version"],
  ["FULL_TRANSITIVE", "both, with all versions"],
  ["NONE", "only has to be valid"],
];

/** @param {string} subject @param {Api.SchemaDefinition} [start] - The version to edit. @returns {Change} */
export const registerSchema = (subject, start) => ({
  title: "Register schema",
  effect: "This adds a version to the subject, unless it has this schema. Producers that use the latest version will " +
    "write with it.",
  fields: [
    div("side-by-side",
      field("Subject", "subject", { value: subject, placeholder: "orders-value", required: true }),
      choice("Format", "format", Object.entries(FORMATS).map(([name, { title }]) => [name, title]), start?.format)),
    field("Schema", "text", { rows: 9, value: start && linesOf(start.text).join("\n"), required: true }),
    field("References, one on each line", "references", {
      rows: 1,
      placeholder: "NAME=SUBJECT:VERSION",
      value: start?.references.map(({ name, subject, version }) => `${name}=${subject}:${version}`).join("\n"),
    }),
  ],
  command({ subject, format, text, references }) {
    const options = { format: format.toLowerCase(), reference: lines(references) };
    return `printf %s ${quoted(text)} | ${command("schema register", [subject || "SUBJECT", "-"], options)}`;
  },
  async preview(values) {
    const { subject } = values;
    const [{ incompatibilities }, { effective }] =
      await Promise.all([api.checkSchema(subject, definitionOf(values)), api.schemaSettings(subject)]);
    const level = effective?.compatibility;
    if (incompatibilities.length) {
      throw new api.Failure(409, `the level ${level} does not allow this schema: ${incompatibilities.join("; ")}`);
    }
    return level === "NONE"
      ? callout("warn", "The schema is valid", "The level NONE compares it with no version.")
      : callout("good", `The level ${level} allows this schema`);
  },
  async run(values) {
    const { subject } = values;
    /** @type {Api.RegisterSchemaResponse & {version: api.Version}} */
    const { is_new, version: { version, id } } =
      await api.send("POST", ["subjects", subject, "versions"], { definition: definitionOf(values) });
    return is_new ? `Registered version ${version}, with id ${id}.` : `Version ${version} already has this schema.`;
  },
  next: ({ subject }) => href(["schemas", subject]),
});

/** @param {Values} values */
function definitionOf({ format, text, references }) {
  const parsed = pairs(references).map(({ key: name, value }) => {
    // A subject can contain colons too.
    const [, subject = value, version = "0"] = /^(.+):(?:(\d+)|latest)$/.exec(value) ?? [];
    return { name, subject, version: Number(version) };
  });
  return { format, text, references: parsed };
}

/**
 * @param {string} subject - Empty for the registry.
 * @param {Api.GetSchemaSettingsResponse} settings @returns {Change}
 */
export function setLevel(subject, { own = {}, effective = {} }) {
  /** @type {[string, string][]} */
  const levels = LEVELS.map(([level, meaning]) => [level, `${level}: ${meaning}`]);
  if (subject) levels.unshift(["", "that of the registry"]);
  // Only all settings together can be removed, so the others are set again.
  const { normalize, compatibility_group } = own;
  return {
    title: "Set level",
    effect: `Each new version of ${subject || "a subject without a level of its own"} must then keep to it. ` +
      "Existing versions are not checked.",
    fields: [choice("A new schema", "level", levels, subject ? own.compatibility : effective.compatibility)],
    command: ({ level }) => command("schema set", subject ? [subject] : [], level
      ? { compatibility: level }
      : { reset: true, normalize: `${normalize ?? ""}`, "compatibility-group": compatibility_group ?? "" }),
    async run({ level }) {
      const set = level ? { compatibility: level } : { normalize, compatibility_group };
      await api.send("PATCH", ["schemas", "settings"], { subject, set, reset_config: !level });
      return `The level is ${level || "that of the registry"}.`;
    },
  };
}

/**
 * What is already soft-deleted is deleted permanently.
 * @param {string} subject @param {boolean} permanent @param {number} [version] - All by default. @returns {Change}
 */
export function deleteVersions(subject, permanent, version) {
  const what = version ? `version ${version} of ${subject}` : `all versions of ${subject}`;
  const settings = version ? "" : " The subject's settings are removed.";
  return {
    title: permanent ? "Delete permanently" : `Delete ${version ? "version" : "subject"}`,
    effect: permanent
      ? `This removes ${what} for good. Records with a schema that no other version has can then never be decoded.`
      : `This soft-deletes ${what}. Records can still be decoded, but producers that look up such a version will ` +
        `fail.${settings}`,
    isDestructive: true,
    command: () => command("schema delete", version ? [subject, `${version}`] : [subject], { permanent, yes: true }),
    run: () => api.send("DELETE", ["subjects", subject], {}, { version, permanent }).then(() => `Deleted ${what}.`),
    next: () => href(permanent ? ["schemas"] : ["schemas", subject]),
  };
}
