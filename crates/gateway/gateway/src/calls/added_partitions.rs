//! Guards calls against added partitions: a node may not have heard of them yet, and keys move.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_broker::{Broker, BrokerError};
use highwater_records::partition_for_key;
use highwater_types::ErrorCode;
use tokio::time::timeout;

/// Short, because the other requests of a stream wait meanwhile.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(1);

/// Refreshes the metadata if a topic lacks the partition that a client names. The client may know it from another node.
///
/// # Errors
/// Returns a retriable error if this node cannot tell whether the partition exists.
pub(super) async fn catch_up(broker: &Broker, topic: &str, partition: u32) -> Result<(), BrokerError> {
    let cluster = broker.cluster();
    let is_missing = || cluster.partition_count(topic).is_some_and(|count| partition >= count);
    if is_missing()
        && !matches!(Box::pin(timeout(REFRESH_TIMEOUT, cluster.refresh())).await, Ok(Ok(())))
        && is_missing()
    {
        let message = format!("this node cannot tell whether partition {partition} was added; try again");
        return Err(BrokerError::new(ErrorCode::Unavailable, message).with_topic(topic));
    }
    Ok(())
}

/// Returns the partition of a key among `count` partitions, for a call that needs all records of the key there.
///
/// # Errors
/// Returns an error if the key had another partition when the topic had fewer.
pub fn only_partition_of(broker: &Broker, topic: &str, key: &[u8], count: u32) -> Result<u32, BrokerError> {
    let earlier = broker.cluster().earlier_partition_counts(topic);
    let counts = earlier.into_iter().filter(|earlier| *earlier < count).chain([count]);
    let homes: BTreeSet<u32> = counts.map(|count| partition_for_key(key, count).0).collect();
    match Vec::from_iter(homes)[..] {
        [only] => Ok(only),
        ref several => Err(BrokerError::invalid_request(format!(
            "partitions were added to topic '{topic}', so the records of this key can be in the partitions \
             {several:?}: name the partitions instead of relying on the key, or use a topic with keyed=true, \
             whose keys never move"
        ))
        .with_topic(topic)),
    }
}
