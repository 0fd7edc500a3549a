//! Share sessions (KIP-932): a member of a share group lists its partitions once. Then it receives records from
//! them, and acknowledges each record.
//!
//! ```text
//! client ──▶ leader of the partitions: ShareSession ──▶ coordinator of the share group: who gets which record?
//!                                            └─ reads the records from this node's log
//! ```
//!
//! In Kafka, the leader of a partition decides which member gets a record. Here, the group's coordinator decides,
//! so Kafka clients and RabbitMQ clients can share a queue. The session is a consumer of the group for each of
//! its partitions.
//!
//! A session belongs to one connection, because clients fetch from a node over a single connection. When the
//! connection closes, the session returns the records that the client has not acknowledged.

mod offset_runs;
mod reported_logs;
mod shared_partition;
mod shared_partitions;

use std::sync::Arc;
use std::time::Duration;

use highwater_broker::Broker;
use highwater_consumer_groups::{GroupName, MemberId};
use highwater_kafka::ErrorCode as Kafka;
use highwater_types::dynamic_settings::{SHARE_DELIVERY_COUNT_LIMIT, SHARE_RECORD_LOCK_DURATION};
use tokio::sync::Mutex;
use tokio::time::sleep;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::rejection::Rejection;
use crate::queues::{CoordinatorCalls, QueueEngine};

pub(super) use reported_logs::ReportedLogs;
pub(super) use shared_partition::{Acknowledgement, Acquired};
pub(super) use shared_partitions::{FetchLimits, SharedPartitions};

/// Epoch of a request that ends the session.
pub(super) const FINAL_EPOCH: i32 = -1;
/// Epoch of a request that starts a session.
pub(super) const INITIAL_EPOCH: i32 = 0;
/// Interval at which a session returns records whose locks have expired.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(1);

/// What the sessions of a share group need from the node.
pub(super) struct ShareContext {
    pub(super) broker: Arc<Broker>,
    pub(super) engine: QueueEngine,
    pub(super) calls: CoordinatorCalls,
    pub(super) reported: Arc<ReportedLogs>,
    pub(super) group: GroupName,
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

/// The session of one connection.
pub(super) struct ShareSession {
    group: GroupName,
    member: MemberId,
    /// Epoch of the next request.
    epoch: i32,
    pub(super) partitions: Arc<Mutex<SharedPartitions>>,
    /// Ends the session's task when the session is dropped.
    _open: DropGuard,
}

impl ShareSession {
    /// Starts a session without partitions.
    pub(super) fn start(context: ShareContext, member: MemberId) -> Self {
        let (group, closed) = (context.group.clone(), CancellationToken::new());
        let partitions = Arc::new(Mutex::new(SharedPartitions::new(context)));
        tokio::spawn(look_after(Arc::clone(&partitions), closed.clone()));
        Self { group, member, epoch: INITIAL_EPOCH, partitions, _open: closed.drop_guard() }
    }

    /// Finds the session that a request refers to, and checks the request's epoch.
    pub(super) fn resume<'a>(
        session: Option<&'a mut Self>,
        group: &GroupName,
        member: &MemberId,
        epoch: i32,
    ) -> Result<&'a mut Self, Rejection> {
        let found = session.filter(|session| session.group == *group && session.member == *member);
        let session = found.ok_or_else(|| {
            Rejection::new(Kafka::ShareSessionNotFound, "this connection has no such share session")
        })?;
        if epoch != FINAL_EPOCH && epoch != session.epoch {
            let message = format!("the next epoch of the share session is {}, not {epoch}", session.epoch);
            return Err(Rejection::new(Kafka::InvalidShareSessionEpoch, message));
        }
        session.epoch = session.epoch.checked_add(1).unwrap_or(1);
        Ok(session)
    }
}

/// Maintains the partitions of a session until it is closed. Then returns its records.
async fn look_after(partitions: Arc<Mutex<SharedPartitions>>, closed: CancellationToken) {
    while closed.run_until_cancelled(sleep(UPKEEP_INTERVAL)).await.is_some() {
        partitions.lock().await.look_after().await;
    }
    partitions.lock().await.close().await;
}
