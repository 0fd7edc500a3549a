//! Metrics of the unfinished transactions that this node coordinates.

use highwater_broker::TransactionList;
use highwater_types::TimestampMs;
use highwater_types::limits::TRANSACTION_NOTICE_MS;

use super::family::Family;

/// Some frameworks use a new id for each transaction, so only the oldest get a series of their own.
const NAMED_MAX: usize = 10;

pub(super) fn families(list: TransactionList, now: TimestampMs) -> Vec<Family> {
    let mut unfinished = list.transactions;
    unfinished.sort_by_key(|transaction| transaction.status.began_at);
    let count = Family::gauge(
        "highwater_transactions_open",
        "Number of unfinished transactions that this node coordinates.",
    );
    let mut ages = Family::gauge(
        "highwater_transaction_age_seconds",
        "Time for which a transaction has held readers back, by transactional id. Only for the ten oldest, after 30 seconds.",
    );
    for transaction in unfinished.iter().take(NAMED_MAX) {
        if let Some(age_ms @ TRANSACTION_NOTICE_MS..) = transaction.status.age_ms(now) {
            ages = ages.with(vec![("transactional_id", transaction.id.clone())], age_ms / 1000);
        }
    }
    vec![count.with(Vec::new(), unfinished.len() as u64), ages]
}
