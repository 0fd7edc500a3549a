//! Checks a message against the schemas of its queue before any copy is stored.
//!
//! The queue's leader checks it too. That is too late if other queues have their copies by then, or if the sender of a
//! delayed message has got its answer.

use highwater_broker::{Broker, BrokerError, NewRecord, NewRecords};
use highwater_proto::v1;
use highwater_types::TopicId;
use highwater_types::limits::ELECTION_PATIENCE_LONG;
use tokio::time::Instant;

/// Looks only at the bodies, because a message has no key in its queue, and cannot name a schema in a header.
pub(crate) async fn check_schemas(
    broker: &Broker,
    queue: TopicId,
    messages: &[v1::Record],
) -> Result<(), BrokerError> {
    let body = |message: &v1::Record| NewRecord { value: message.value.clone(), ..NewRecord::default() };
    let records = || NewRecords::Single(messages.iter().map(body).collect());
    match broker.partitions().check_schemas(queue, records, Instant::now() + ELECTION_PATIENCE_LONG)? {
        Some(check) => check.await,
        None => Ok(()),
    }
}
