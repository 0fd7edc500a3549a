// The address of a page. It holds all filters, so that a link shows others the same.
// Opening one never changes anything.

/**
 * @typedef {object} Place
 * @property {string} section
 * @property {string} name - Of a topic, group, queue, exchange, virtual host, subject or transaction.
 * @property {string} tab
 * @property {Record<string, string | undefined>} query
 */
/** @typedef {Record<string, string | number | boolean | undefined>} Query */

/** Their names belong to a virtual host. A link to them stays in the current one, unless it names another. */
const HOSTED_SECTIONS = ["queues", "exchanges"];

/** @returns {Place} */
export function here() {
  const [path, ...query] = location.hash.slice(2).split("?");
  const [section = "", name = "", tab = ""] = path.split("/").map(decode);
  return { section, name, tab, query: Object.fromEntries(new URLSearchParams(query.join("?"))) };
}

/** Returns a relative URL, so a proxy can add a prefix. @param {string[]} segments @param {Query} query */
export function url(segments, query = {}) {
  const given = Object.entries(query).filter(([, value]) => value !== undefined && value !== "");
  const search = new URLSearchParams(given.map(([name, value]) => [name, String(value)]));
  return segments.map(encodeURIComponent).join("/") + (given.length ? `?${search}` : "");
}

/** @param {string[]} segments @param {Query} [query] */
export function href(segments, query) {
  const vhost = HOSTED_SECTIONS.includes(segments[0]) ? here().query.vhost : undefined;
  return `#/${url(segments.filter(Boolean), { vhost, ...query })}`;
}

/** Returns a link to this page. @param {Query} changes */
export function withQuery(changes) {
  const { section, name, tab, query } = here();
  return href([section, name, tab], { ...query, ...changes });
}

/** Opens a page, or loads it again if it is open. @param {string} hash */
export function go(hash = location.hash) {
  if (hash === location.hash) dispatchEvent(new Event("hashchange"));
  else location.hash = hash;
}

/** @param {string} segment */
function decode(segment) {
  try {
    return decodeURIComponent(segment);
  } catch {
    // Somebody has typed a percent sign.
    return segment;
  }
}
