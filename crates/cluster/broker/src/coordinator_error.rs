//! Converts the error of a shard, which coordinates groups and transactions, to an error for the client.

use std::sync::atomic::{AtomicU64, Ordering};

use highwater_consumer_groups::GroupsError;
use highwater_group_coordinator::CoordinatorError;
use highwater_types::ErrorCode;

use crate::cluster::Cluster;
use crate::error::BrokerError;

pub(crate) fn explain(cluster: &Cluster, error: CoordinatorError) -> BrokerError {
    let text = error.to_string();
    if let CoordinatorError::Refused(refusal @ GroupsError::TooManyGroups { .. }) = &error {
        // Kafka's clients retry this without a word, many times a second. So the node reports it, ever more rarely.
        static REFUSALS: AtomicU64 = AtomicU64::new(1);
        if REFUSALS.fetch_add(1, Ordering::Relaxed).is_power_of_two() {
            tracing::warn!(%refusal, "new groups are refused");
        }
    }
    match error {
        CoordinatorError::NotLeader { leader } => {
            let leader = leader.and_then(|leader| cluster.hint(leader));
            let code = if leader.is_some() { ErrorCode::NotLeader } else { ErrorCode::LeaderNotAvailable };
            let mut error = BrokerError::new(code, text);
            error.leader = leader;
            error
        }
        CoordinatorError::OutcomeUnknown { .. } => BrokerError::new(ErrorCode::Timeout, text),
        CoordinatorError::Overloaded => BrokerError::new(ErrorCode::Throttled, text),
        CoordinatorError::Refused(refusal) => BrokerError::new(refusal.code(), refusal.to_string()),
        CoordinatorError::Transaction(refusal) => BrokerError::new(refusal.code(), text),
    }
}
