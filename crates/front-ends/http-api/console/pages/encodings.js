// How a typed key or value becomes bytes. Plain text among records with a schema would stop each deserializer, so the
// topic's own encoding comes first.

import * as api from "../api.js";
import { FORMATS } from "./schema_text.js";
import { subjectsOfTopic } from "./schemas.js";

/** @typedef {"key" | "value"} Part */
/**
 * @typedef {object} Encoding
 * @property {string} name - Its value in a form.
 * @property {string} title
 * @property {{subject: string, version: number, id: number, format: string}} [schema]
 */

/** The newest records may be tombstones. */
const SAMPLED_RECORDS = 20;
/** @type {Encoding} */
const INTEGER = { name: "int64", title: "Integer of 64 bits" };

/**
 * Returns the encodings of keys and of values, the usual one first, and an example of a value.
 * @param {string} topic @param {boolean} mayRead
 */
export async function encodingsOf(topic, mayRead) {
  const query = { newest_first: true, limit: SAMPLED_RECORDS, key_decoder: "auto", value_decoder: "auto" };
  const [listed, page] = await Promise.all([
    subjectsOfTopic(topic).catch(api.asFailure),
    mayRead ? api.records(topic, query).catch(api.asFailure) : undefined,
  ]);
  const records = page instanceof api.Failure ? [] : page?.records ?? [];
  const subjects = listed instanceof api.Failure ? [] : listed.subjects.filter(({ is_deleted }) => !is_deleted);
  const newestKey = records.find(({ key, key_base64 }) => (key ?? key_base64) !== undefined)?.key_decoded;
  const newestValue = records.find(({ value_decoded }) => value_decoded?.json)?.value_decoded;
  const [key, value] =
    await Promise.all([ofPart(topic, "key", subjects, newestKey), ofPart(topic, "value", subjects, newestValue)]);
  return { key, value, example: newestValue?.json, problem: listed instanceof api.Failure && listed.message };
}

/**
 * @param {string} topic @param {Part} part @param {Api.SubjectSummary[]} subjects
 * @param {Api.DecodedContent | undefined} newest @returns {Promise<Encoding[]>}
 */
async function ofPart(topic, part, subjects, newest) {
  const all = subjects.map(({ name, latest_version, latest_id, format }) =>
    withSchema({ subject: name, version: latest_version, id: latest_id, format }));
  const own = all.filter(({ schema }) => schema?.subject === `${topic}-${part}`);
  // Subjects that are named after a record's type are usually for values.
  const typed = part === "key" ? [] : all.filter(({ schema }) => !/-(key|value)$/.test(schema?.subject ?? ""));
  const seen = own.length || !newest?.json ? [] : await ofSchemaId(newest.schema_id);
  const schemas = [...new Map([...own, ...seen, ...typed].map((each) => [each.name, each])).values()];
  const text = { name: "text", title: schemas.length ? "Text, which deserializers refuse" : "Text" };
  if (part === "value") return [...schemas, text];
  return newest?.decoder === INTEGER.name ? [...schemas, INTEGER, text] : [...schemas, text, INTEGER];
}

/** @param {number | undefined} id */
async function ofSchemaId(id) {
  if (id === undefined) return [];
  const found = await Promise.all([api.versions({ id: `${id}` }), api.schema(`${id}`)]).catch(api.asFailure);
  if (found instanceof api.Failure) return [];
  const [versions, { definition: { format } }] = found;
  const live = versions.filter(({ is_deleted }) => !is_deleted);
  return live.slice(0, 1).map(({ subject, version }) => withSchema({ subject, version, id, format }));
}

/** @param {NonNullable<Encoding["schema"]>} schema @returns {Encoding} */
function withSchema(schema) {
  const { subject, version, format } = schema;
  const title = `${FORMATS[format].title}, schema ${subject}, version ${version}`;
  return { name: `${subject}:${version}`, title, schema };
}

/**
 * Returns a part of a record for the API.
 * @param {Part} part @param {Encoding} encoding @param {string} typed @param {string} [message] - For Protobuf.
 */
export async function encode(part, { name, schema }, typed, message) {
  if (!schema) return name === INTEGER.name ? { [`${part}_base64`]: integerInBase64(typed) } : { [part]: typed };
  try {
    return { [`${part}_base64`]: (await api.encode(schema.id, typed, message)).content_base64 };
  } catch (error) {
    // Nothing has been written, whatever the status.
    throw new api.Failure(400, `the ${part} cannot be encoded: ${api.asFailure(error).message}`);
  }
}

/**
 * Returns a member of a line for `highwater produce --format json`.
 * @param {Part} part @param {Encoding} encoding @param {string} typed
 */
export function jsonMember(part, { name, schema }, typed) {
  if (schema) return `"${part}":${typed.replace(/\s*[\r\n]\s*/g, " ")}`;
  if (name !== INTEGER.name) return `"${part}":${JSON.stringify(typed)}`;
  return `"${part}_base64":"${isInteger(typed) ? integerInBase64(typed) : "?"}"`;
}

/** @param {string} typed */
const isInteger = (typed) => /^\s*-?\d+\s*$/.test(typed) && BigInt.asIntN(64, BigInt(typed)) === BigInt(typed);

/** @param {string} typed */
function integerInBase64(typed) {
  if (!isInteger(typed)) throw new api.Failure(400, `'${typed}' is not an integer of 64 bits`);
  const bytes = new Uint8Array(8);
  new DataView(bytes.buffer).setBigInt64(0, BigInt(typed));
  return btoa(String.fromCharCode(...bytes));
}
