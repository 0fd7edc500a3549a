//! Converts the error of a shard, which coordinates groups and transactions, to an error for the client.

use std::time::Duration;

use highwater_consumer_groups::GroupsError;
use highwater_group_coordinator::CoordinatorError;
use highwater_types::{ErrorCode, LogThrottle};
use tokio::time::Instant;

use crate::cluster::Cluster;
use crate::error::BrokerError;

/// Kafka's clients retry a refused group many times a second, without a word. So the node has to report it.
static REFUSED_GROUPS: LogThrottle = LogThrottle::new(Duration::from_secs(60));

/// Returns the error for the client, with a hint if another node is the coordinator.
pub fn explain(cluster: &Cluster, error: CoordinatorError) -> BrokerError {
    let text = error.to_string();
    if let CoordinatorError::Refused(refusal @ GroupsError::TooManyGroups { .. }) = &error
        && let Some(suppressed) = REFUSED_GROUPS.try_log(Instant::now())
    {
        tracing::warn!(%refusal, suppressed, "new groups are refused");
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
