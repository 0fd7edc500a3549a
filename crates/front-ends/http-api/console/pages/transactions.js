// The open transactions, and the partitions whose readers they hold back.

import * as api from "../api.js";
import { action } from "../change.js";
import { command, duration, word } from "../format.js";
import { badge, card, figures, firstSteps, gaps, heading, link, pager, table, unlessUnknown } from "../widgets.js";

/** @type {import("../main.js").Page} */
export async function transactionsPage({ query }) {
  const listed = await api.transactions(query.after);
  const oldestFirst = listed.transactions.toSorted((a, b) => Number(b.age_ms) - Number(a.age_ms));
  const none = firstSteps("No transaction is open", "This one stays open until you end its input:",
    "highwater produce first --atomic");
  const transactions = table(oldestFirst, [
    ["Transactional id", ({ transactional_id }) => link("transactions", transactional_id)],
    ["State", ({ state }) => badge("plain", word(state))],
    ["Open for", ({ age_ms }) => duration(age_ms), "number"],
    ["Timeout", ({ timeout_ms }) => duration(timeout_ms), "number"],
  ], unlessUnknown(listed, none));
  return [heading("Transactions"), gaps(listed), card("", transactions, pager(listed.next_page_token))];
}

/** @type {import("../main.js").Page} */
export async function transactionPage({ name }) {
  const [described, may] = await Promise.all([api.transaction(name), api.rights({ transactional_id: name })]);
  const { transaction, partitions } = described;
  const { state, age_ms, timeout_ms, producer_id } = transaction;
  const mayAbort = may.has("Transact") && state === "TRANSACTION_STATE_OPEN";
  return [
    heading(name, mayAbort && action("Abort", () => abort(transaction), "danger")),
    figures({
      State: badge("plain", word(state)),
      "Open for": duration(age_ms),
      Timeout: duration(timeout_ms),
      Producer: producer_id,
    }),
    card("Partitions whose readers wait", table(partitions, [
      ["Topic", ({ topic }) => link("topics", topic)],
      ["Partition", ({ partition }) => partition, "number"],
    ])),
  ];
}

/** @param {Api.TransactionSummary} transaction @returns {import("../change.js").Change} */
const abort = ({ transactional_id: id, number }) => ({
  title: "Abort transaction",
  effect: `This discards the records and offsets of the open transaction of ${id}. Its producer will get an error. ` +
    "If a Flink checkpoint includes the records, they are lost: restart the job instead.",
  isDestructive: true,
  command: () => command("transaction abort", [id]),
  run: () => api.send("POST", ["transactions", id, "abort"], { number }).then(() => "The transaction is aborted."),
});
