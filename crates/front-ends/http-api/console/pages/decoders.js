// The decoders among which a user can choose for keys and for values.

import { choice } from "../widgets.js";

/** @import { Place } from "../location.js" */

/** By their names in the API, except for those that only the page applies. @type {[string, string][]} */
const DECODERS = [
  ["", "Automatic"],
  ["schema", "Schema only"],
  ["text", "Text"],
  ["hex", "Hex"],
  ["int32", "Integer, 32 bits"],
  ["int64", "Integer, 64 bits"],
  ["double", "Double"],
  ["uuid", "UUID"],
  ["maps_counted", "Protobuf of Java, Python, Go"],
  ["maps_skipped", "Protobuf of JavaScript"],
];

/** @param {Place["query"]} query */
export const decoderChoices = ({ keys, values }) => [
  choice("Keys", "keys", DECODERS, keys),
  choice("Values", "values", DECODERS.filter(([name]) => name !== "schema"), values),
];

/** Returns the parameters of the API. @param {Place["query"]} query */
export const decoderParameters = ({ keys, values }) => ({ key_decoder: inApi(keys), value_decoder: inApi(values) });

/** @param {string} name */
export const decoderTitle = (name) => DECODERS.find(([own]) => own === name)?.[1] ?? name;

/** @param {string | undefined} name */
const inApi = (name) => (name === "text" || name === "hex" ? "none" : name || "auto");
