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

use std::sync::Arc;
use std::time::Duration;

use highwater_consumer_groups::{GroupName, MemberId};
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_queues::share_consumer::shared_partitions::SharedPartitions;
use tokio::sync::Mutex;
use tokio::time::sleep;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::rejection::Rejection;

/// Epoch of a request that ends the session.
pub(crate) const FINAL_EPOCH: i32 = -1;
/// Epoch of a request that starts a session.
pub(crate) const INITIAL_EPOCH: i32 = 0;
/// Interval at which a session returns records whose locks have expired.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(1);

/// The session of one connection.
pub(crate) struct ShareSession {
    group: GroupName,
    member: MemberId,
    /// Epoch of the next request.
    epoch: i32,
    pub(crate) partitions: Arc<Mutex<SharedPartitions>>,
    /// Ends the session's task when the session is dropped.
    _open: DropGuard,
}

impl ShareSession {
    /// Starts a session without partitions.
    pub(crate) fn start(partitions: SharedPartitions, group: GroupName, member: MemberId) -> Self {
        let (partitions, closed) = (Arc::new(Mutex::new(partitions)), CancellationToken::new());
        tokio::spawn(look_after(Arc::clone(&partitions), closed.clone()));
        Self { group, member, epoch: INITIAL_EPOCH, partitions, _open: closed.drop_guard() }
    }

    /// Finds the session that a request refers to, and checks the request's epoch.
    pub(crate) fn resume<'a>(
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
