//! A member of a share group that reads whole batches from the partitions on this node, and knows its records by offset.
//! Kafka's share consumers work like this. If the group belongs to a queue, the queue's rules apply.

mod offset_runs;
mod reported_logs;
mod shared_partition;
pub mod shared_partitions;

use std::sync::Arc;
use std::time::Duration;

use highwater_broker::{Broker, BrokerError};
use highwater_consumer_groups::GroupName;
use highwater_gateway::{Grant, to};
use highwater_types::dynamic_settings::{SHARE_DELIVERY_COUNT_LIMIT, SHARE_RECORD_LOCK_DURATION};

use crate::QueueEngine;
use crate::coordinator_calls::CoordinatorCalls;

pub(crate) use self::reported_logs::ReportedLogs;
pub use self::shared_partition::{Acknowledgement, Acquired};
pub use self::shared_partitions::{FetchLimits, SharedPartitions};

/// Why acknowledgements have had no effect.
#[derive(Debug, thiserror::Error)]
pub enum AcknowledgeError {
    /// The member has never fetched from the partition, or has finished with it.
    #[error("the share session does not contain the partition")]
    UnknownPartition,
    /// At least one record is not locked for the member.
    #[error("the member does not hold all of these records: their locks may have expired")]
    NotHeld,
    /// The coordinator has not confirmed them in time. It may have stored them.
    #[error(transparent)]
    NotStored(BrokerError),
}

impl QueueEngine {
    /// Returns a member without partitions. Its right to each topic is checked whenever it reads.
    pub fn share_consumer(&self, group: &Grant<'_, to::JoinGroup>) -> Result<SharedPartitions, BrokerError> {
        let (broker, calls, group) =
            (Arc::clone(&self.0.broker), self.0.calls.clone(), GroupName::new(group.name())?);
        Ok(SharedPartitions::new(ShareContext { broker, engine: self.clone(), calls, group }))
    }
}

/// What a member needs from the node.
struct ShareContext {
    broker: Arc<Broker>,
    engine: QueueEngine,
    calls: CoordinatorCalls,
    group: GroupName,
}

impl ShareContext {
    /// Returns the time that a client has to acknowledge a record. After that, the record is delivered again.
    fn lock_duration(&self) -> Duration {
        self.broker.groups().duration(&self.group, SHARE_RECORD_LOCK_DURATION)
    }

    /// Returns the number of deliveries after which the group gives a record up, if one is set.
    fn delivery_limit(&self) -> Option<u32> {
        self.broker.cluster().settings().of_group(self.group.as_str(), SHARE_DELIVERY_COUNT_LIMIT)?.parse().ok()
    }
}
