// Calls the HTTP API. The types in `Api` are generated from the .proto files for the type checker.

import { here, url } from "./location.js";

/** @import { Query } from "./location.js" */

/** A frozen node would otherwise leave an outdated page without a warning. */
const READ_TIMEOUT_MS = 15_000;
/** A change that times out has an unknown outcome, so it gets much longer. */
const CHANGE_TIMEOUT_MS = 90_000;
/** The names of one page must fit into the head of a request. */
const PAGE_SIZE = 40;

export class Failure extends Error {
  /** @param {number} status - 0 without a response. @param {string} message */
  constructor(status, message) {
    super(message);
    this.status = status;
    this.isTransient = [0, 429, 500, 502, 503, 504].includes(status);
  }
}

/** Returns the failure that the user should see. Throws a bug of the console again. @param {unknown} error */
export function asFailure(error) {
  if (error instanceof Failure) return error;
  throw error;
}

/** @param {string} target @param {RequestInit} options @returns {Promise<any>} */
async function request(target, options = {}, timeout = READ_TIMEOUT_MS) {
  const headers = { "X-Requested-With": "console", ...options.headers };
  const deadline = AbortSignal.timeout(timeout);
  const signal = options.signal ? AbortSignal.any([deadline, options.signal]) : deadline;
  const response = await fetch(target, { ...options, headers, signal }).catch(() => undefined);
  const body = await response?.json().catch(() => undefined);
  if (response?.ok && body) return body;
  if (response && body?.error?.message) throw new Failure(response.status, body.error.message);
  if (signal.aborted) throw new Failure(0, `The node at ${location.host} hangs, or waits for other nodes`);
  const status = response && !response.ok ? ` (status ${response.status})` : "";
  throw new Failure(0, `The node at ${location.host} does not answer${status}`);
}

/** @param {string[]} path @param {Query} [query] @param {AbortSignal} [signal] */
const get = (path, query, signal) => request(url(["v1", ...path], query), { signal });
/** Reads with a selection that is too long for a URL. @param {string[]} path @param {object} body */
const select = (path, body) => request(url(["v1", ...path]), { method: "POST", body: JSON.stringify(body) });
/** @param {string} kind @param {Query} [scope] */
const page = (kind, scope, { contains, after } = here().query) =>
  get([kind], { ...scope, name_contains: contains, page_token: after, page_size: PAGE_SIZE });

/** Names the virtual host of the page. */
const inHost = () => ({ virtual_host: here().query.vhost });

/** Makes a change. @param {string} method @param {string[]} path @param {object} body @param {Query} [query] */
export function send(method, path, body = {}, query) {
  return request(url(["v1", ...path], query), { method, body: JSON.stringify(body) }, CHANGE_TIMEOUT_MS);
}

/** @typedef {{is_required: boolean, accepts_tokens: boolean, user: string | null}} Login */
/** @type {() => Promise<Login>} */
export const login = () => request("login");
/** @param {string} Authorization */
export const logIn = (Authorization) => request("login", { method: "POST", headers: { Authorization } });
export const logOut = () => request("login", { method: "DELETE" });
/**
 * Pages ask first, because each denied request would leave an entry in the audit log.
 * @param {{topic?: string, group?: string, transactional_id?: string}} [of] @returns {Promise<Set<string>>}
 */
export const rights = async (of) => new Set((await get(["rights"], of)).actions);
/** Without a name, any rule counts. @param {string} subject @returns {Promise<Set<string>>} */
export const subjectRights = async (subject) =>
  new Set((await request(`${url(["v1", "rights"])}?${new URLSearchParams({ subject })}`)).actions);

/**
 * Returns those of the topics on which all of the actions are allowed.
 * @param {string[]} topics @param {string[]} needed
 */
export async function topicsAllowing(topics, ...needed) {
  const names = [...new Set(topics)];
  /** @type {Promise<Api.ClientRights>[]} */
  const asked = [];
  const topic_actions = needed.join();
  while (names.length) asked.push(get(["rights"], { topics: names.splice(0, PAGE_SIZE).join(), topic_actions }));
  return (await Promise.all(asked)).flatMap((answer) => answer.topics);
}

/** The node reads a time as the command line does. @type {(text: string) => Promise<Api.ParsedTime>} */
export const time = (text) => get(["time"], { text });

/** @type {() => Promise<Api.ClusterHealth>} */
export const health = () => get(["cluster", "health"]);
/** @type {() => Promise<Api.ListReassignmentsResponse>} */
export const moves = () => get(["reassignments"]);
/** @type {(metrics: Api.Metric[], names: string[]) => Promise<Api.GetMetricHistoryResponse>} */
export const history = (metrics, names) =>
  select(["metric-history"], { ...inHost(), metrics, names, whole_day: here().query.period === "day" });
/** @type {(topics: string[]) => Promise<Api.ListLagsResponse>} */
export const lags = (topics) => select(["lags"], { topics });
/** @type {(contains?: string) => Promise<Api.ListConnectionsResponse>} */
export const connections = (contains) => get(["connections"], { contains });

/** @type {() => Promise<Api.ListTopicsResponse>} */
export const topics = () => page("topics");
/** @type {() => Promise<Api.ListDeletedTopicsResponse>} */
export const deletedTopics = () => get(["deleted-topics"]);
/** @type {(names: string[]) => Promise<Api.DescribeTopicsResponse>} */
export const describeTopics = (names) => get(["topic-descriptions"], { names: names.join(), include_offsets: true });
/** @type {(name: string) => Promise<Api.TopicDescription>} */
export const topic = (name) => get(["topics", name]);
/** @type {(name: string, query: Query, signal?: AbortSignal) => Promise<Api.RecordPage>} */
export const records = (name, query, signal) => get(["topics", name, "records"], query, signal);
/** @type {(name: string, queries: Api.OffsetQuery[]) => Promise<Api.ListOffsetsResponse>} */
export const offsets = (name, queries) => select(["topics", name, "offsets"], { queries });

/** Old records still use deleted schemas, so the console shows them too. */
const WITH_DELETED = { deleted: "DELETED_SCHEMAS_INCLUDED" };
/** @returns {Promise<Api.ListSubjectsResponse>} */
export const subjects = ({ contains, after } = here().query) =>
  get(["subjects"], { ...WITH_DELETED, name_contains: contains, after_subject: after, limit: PAGE_SIZE });
/** @type {(name_prefix: string) => Promise<Api.ListSubjectsResponse>} */
export const subjectsStartingWith = (name_prefix) => get(["subjects"], { ...WITH_DELETED, name_prefix });
/** @type {(id: string) => Promise<Required<Api.GetSchemaResponse>>} */
export const schema = (id) => get(["schemas", "lookup"], { id });
/** @typedef {Required<Api.SchemaVersion>} Version */
/** @type {(subject: string, number: string | number) => Promise<Api.GetSchemaVersionResponse & {version: Version}>} */
export const version = (subject, number) =>
  get(["subjects", subject, "versions", `${number}`], { include_deleted: true, include_referrers: true });
/** @type {(subject: string) => Promise<Api.GetSchemaSettingsResponse>} */
export const schemaSettings = (subject) => get(["schemas", "settings"], { subject });
/** @type {(subject: string, definition: object) => Promise<Api.CheckSchemaCompatibilityResponse>} */
export const checkSchema = (subject, definition) => select(["subjects", subject, "check"], { definition });
/** @type {(schema_id: number, json: string, message?: string) => Promise<Api.EncodedContent>} */
export const encode = (schema_id, json, message) => select(["schemas", "encode"], { schema_id, json, message });

/** Returns all of them, without their texts. @param {{subject: string} | {id: string}} of */
export async function versions(of) {
  /** @type {Api.SchemaVersion[]} */
  let all = [];
  for (;;) {
    const after = { after_subject: all.at(-1)?.subject, after_version: all.at(-1)?.version };
    /** @type {Api.ListSchemaVersionsResponse} */
    const listed = await get(["schemas"], { ...of, ...WITH_DELETED, ...after });
    all = all.concat(listed.versions);
    if (!listed.has_more) return all;
  }
}

/** @type {() => Promise<Api.ListGroupsResponse>} */
export const groups = () => page("groups");
/** @type {(name: string) => Promise<Api.DescribeGroupResponse>} */
export const group = (name) => get(["groups", name], { include_lag: true });

/** @type {() => Promise<Api.ListQueuesResponse>} */
export const queues = () => page("queues", inHost());
/** @typedef {Api.DescribeQueueResponse & {queue: Api.Queue}} DescribedQueue */
/** @type {(name: string, options: {include_messages: boolean}) => Promise<DescribedQueue>} */
export const queue = (name, options) => get(["queues", name], { ...inHost(), ...options });
/** @type {(name: string, from_offset?: string) => Promise<Api.BrowseQueueResponse>} */
export const messages = (name, from_offset) => get(["queues", name, "messages"], { ...inHost(), from_offset });
/** @type {(name: string) => Promise<Api.ListBindingsResponse>} */
export const bindings = (name) => get(["queues", name, "bindings"], inHost());

/** Returns the policies of the page's virtual host. */
export async function policies(host = here().query.vhost || "/") {
  /** @type {Api.ListPoliciesResponse} */
  const listed = await get(["policies"], { all_virtual_hosts: host !== "/" });
  return listed.policies.filter(({ virtual_host }) => (virtual_host || "/") === host);
}

/** @type {(exchange?: string) => Promise<Api.ListExchangesResponse>} */
export const exchanges = (exchange) => get(["exchanges"], { ...inHost(), exchange });
/** @type {() => Promise<string[]>} */
export const hosts = async () => (await get(["virtual-hosts"])).virtual_hosts;
/** Returns objects as in RabbitMQ's definitions. @type {(kind: string, virtual_host?: string) => Promise<any[]>} */
export const definitions = async (kind, virtual_host) =>
  JSON.parse((await get(["definitions", kind], { virtual_host })).definitions);

/** @type {(page_token?: string) => Promise<Api.ListTransactionsResponse>} */
export const transactions = (page_token) => get(["transactions"], { page_token });
/** @type {(id: string) => Promise<Api.DescribeTransactionResponse & {transaction: Api.TransactionSummary}>} */
export const transaction = (id) => get(["transactions", id]);

/** @type {() => Promise<Api.ListUsersResponse>} */
export const users = () => get(["users"]);
/** @type {() => Promise<Api.ListAccessRulesResponse>} */
export const rules = () => get(["access-rules"]);
/** @type {() => Promise<Api.ListQuotasResponse>} */
export const quotas = () => get(["quotas"]);
