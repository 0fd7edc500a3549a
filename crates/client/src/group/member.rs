//! State shared between a group consumer and its background tasks: the member's identity, its offsets, and
//! unreported rebalance events.
//!
//! ```text
//! application ─ next, seek, commit ─▶ Member ◀─ assignment ─ HeartbeatTask ◀─ heartbeats ─▶ coordinator
//!                                       │ ▲
//!                      rebalance events ▼ │ released partitions
//!                                  RebalanceTask ─▶ listener
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_group_member::membership::Change;
use highwater_proto::v1;
use highwater_types::{PartitionId, TopicId};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::cluster::Cluster;
use crate::error::ClientError;
use crate::group::pending_rebalance::PendingRebalance;
use crate::group::processed_offsets::OffsetTracker;
use crate::group::{CommitMode, CoordinatorClient, GroupConsumerConfig, TopicPartition};
use crate::reader::{CursorId, ReadSet};
use crate::topic::PartitionKey;

/// Lifecycle phase of a group consumer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    /// The consumer is a member of its group or is trying to become one.
    Running,
    /// The consumer is about to leave, either permanently or until a consumer with the same instance id
    /// joins.
    Closing { for_a_while: bool },
    /// The consumer has released all partitions.
    Drained { for_a_while: bool },
    /// The consumer has left the group.
    Left,
}

/// Member id and epoch sent with each commit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) member_id: String,
    pub(crate) epoch: u32,
}

/// Mutable state of a member.
#[derive(Debug)]
pub(crate) struct MemberState {
    /// Member id and epoch. `None` while the consumer is not a member of its group.
    pub(crate) identity: Option<Identity>,
    /// Time at which the session expires unless the coordinator responds first. `None` while the consumer is
    /// not a member.
    pub(crate) session_expires_at: Option<Instant>,
    /// Deadline for telling the coordinator that the revoked partitions have been released.
    pub(crate) revoke_deadline: Option<Instant>,
    /// Names of the topics in which the member owns partitions.
    pub(crate) names: BTreeMap<TopicId, Arc<str>>,
    pub(crate) offsets: OffsetTracker,
    pub(crate) rebalance: PendingRebalance,
    /// Latest coordinator error. `None` while the coordinator is responding.
    pub(crate) coordinator_error: Option<ClientError>,
    /// Result of the commit made during the last revocation, returned by [`crate::GroupConsumer::close`].
    pub(crate) last_commit: Result<(), ClientError>,
}

/// A member of a consumer group.
#[derive(Debug)]
pub(crate) struct Member {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) calls: CoordinatorClient,
    pub(crate) config: GroupConsumerConfig,
    pub(crate) set: Arc<ReadSet>,
    state: Mutex<MemberState>,
    /// Wakes the background tasks after a change to `state`.
    pub(crate) changed: Notify,
    /// Triggers an immediate commit by the commit task.
    pub(crate) commit_now: Notify,
    pub(crate) phase: watch::Sender<Phase>,
    /// Held during a commit, so that commits are applied in the order in which they were requested.
    pub(crate) commit_lock: tokio::sync::Mutex<()>,
}

impl Member {
    pub(crate) fn new(cluster: Arc<Cluster>, config: GroupConsumerConfig) -> Self {
        let offsets = OffsetTracker::new(matches!(config.commit, CommitMode::OnNext { .. }));
        let state = MemberState {
            identity: None,
            session_expires_at: None,
            revoke_deadline: None,
            names: BTreeMap::new(),
            offsets,
            rebalance: PendingRebalance::default(),
            coordinator_error: None,
            last_commit: Ok(()),
        };
        Self {
            calls: CoordinatorClient::new(Arc::clone(&cluster)),
            cluster,
            config,
            set: Arc::default(),
            state: Mutex::new(state),
            changed: Notify::new(),
            commit_now: Notify::new(),
            phase: watch::Sender::new(Phase::Running),
            commit_lock: tokio::sync::Mutex::new(()),
        }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, MemberState> {
        self.state.lock()
    }

    pub(crate) fn phase(&self) -> Phase {
        *self.phase.borrow()
    }

    /// Applies an assignment change. From then on, no records from revoked or lost partitions are returned.
    pub(crate) fn apply(&self, change: &Change) {
        if change.is_empty() {
            return;
        }
        let mut state = self.state();
        for partition in change.revoked.iter() {
            self.unread(state.offsets.stop(partition));
        }
        for partition in change.lost.iter() {
            self.unread(state.offsets.remove(partition));
        }
        state.rebalance.change(change);
        drop(state);
        self.changed.notify_waiters();
    }

    /// Starts reading a partition from its current position, unless it is already being read.
    pub(crate) fn read(&self, state: &mut MemberState, partition: PartitionId) {
        if let Some((key, start)) = state.offsets.start(partition) {
            let leader_epoch =
                start.offset().and_then(|offset| state.offsets.leader_epoch_of(partition, offset));
            state.offsets.read(partition, self.set.add(key, start, leader_epoch));
        }
    }

    /// Removes a cursor, so that its partition is no longer read. Does nothing if `cursor` is `None`.
    pub(crate) fn unread(&self, cursor: Option<CursorId>) {
        if let Some(cursor) = cursor {
            self.set.remove(cursor);
        }
    }

    /// Starts closing the consumer, unless it is already closing.
    pub(crate) fn close(&self, for_a_while: bool) {
        let is_first = self.phase.send_if_modified(|phase| {
            let is_running = *phase == Phase::Running;
            if is_running {
                *phase = Phase::Closing { for_a_while };
            }
            is_running
        });
        if is_first {
            let mut state = self.state();
            let owned: Vec<_> = state.offsets.partitions().keys().copied().collect();
            for partition in owned {
                self.unread(state.offsets.stop(partition));
            }
        }
        self.changed.notify_waiters();
    }
}

impl MemberState {
    /// Returns true if the session has expired by the member's own clock, but the heartbeat task has not
    /// handled this yet.
    pub(crate) fn is_late(&self) -> bool {
        self.session_expires_at.is_some_and(|until| until <= Instant::now())
    }

    /// Returns the partition along with its topic's name and id.
    pub(crate) fn key(&self, partition: PartitionId) -> PartitionKey {
        let topic = self.names.get(&partition.topic).cloned().unwrap_or_else(|| Arc::from(""));
        PartitionKey { topic, topic_id: partition.topic.to_string().into(), partition: partition.index }
    }

    /// Converts sorted partitions to the request format, which groups them by topic.
    pub(crate) fn topic_partitions(&self, partitions: &[PartitionId]) -> Vec<v1::TopicPartitions> {
        let topic = |run: &[PartitionId]| v1::TopicPartitions {
            topic: self.key(run[0]).topic.to_string(),
            topic_id: run[0].topic.to_string(),
            partitions: run.iter().map(|partition| partition.index.0).collect(),
        };
        partitions.chunk_by(|a, b| a.topic == b.topic).map(topic).collect()
    }

    /// Returns the partitions with their topic names, for the application.
    pub(crate) fn named(&self, partitions: &BTreeSet<PartitionId>) -> Vec<TopicPartition> {
        let name = |partition: &PartitionId| {
            let key = self.key(*partition);
            TopicPartition::new(key.topic, key.partition)
        };
        partitions.iter().map(name).collect()
    }
}
