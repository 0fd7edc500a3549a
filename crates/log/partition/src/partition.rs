//! [`Partition`]: a handle for appending to and reading from one partition.
//!
//! Only offsets in `log_start .. high_watermark` are readable, and [`Watermarks::new`] asserts that order. Both bounds
//! advance only through committed log entries. A replica's log start goes back while restored records return (R8).

use std::fmt;
use std::sync::{Arc, OnceLock};

use highwater_consensus::RaftGroup;
use highwater_records::{Batch, Inspector, murmur2};
use highwater_storage::Watermarks;
use highwater_types::limits::PARTITION_IN_FLIGHT_BYTES_MAX;
use highwater_types::{Clock, NodeId, Offset, PartitionId, Term, TopicConfig};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, timeout_at};

use crate::append::{AppendQueue, Appended, NewAppend, PendingAppend, Work};
use crate::applier::AppliedState;
use crate::command::{LogStartReason, PartitionCommand};
use crate::error::PartitionError;
use crate::keys::Keyed;
use crate::log_version::LogInstance;
use crate::new_record::NewRecord;
use crate::producer_state::FirstSequence;
use crate::replica::{Proposal, RaftGroupStatus, Replica};
use crate::retention::SeenEnd;
use crate::traffic::Traffic;
use crate::validation;

/// A handle to a partition. Clones refer to the same partition.
pub struct Partition<R: Replica = RaftGroup> {
    pub(crate) inner: Arc<Inner<R>>,
}

/// State shared by a partition's handles and its appender.
pub(crate) struct Inner<R> {
    pub(crate) id: PartitionId,
    pub(crate) instance: LogInstance,
    pub(crate) replica: R,
    /// Status of the Raft group. When the group stops, the channel is closed. The last value of a closed
    /// channel must be ignored.
    status_changes: watch::Receiver<RaftGroupStatus>,
    config: watch::Receiver<Arc<TopicConfig>>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) applied: Arc<AppliedState>,
    pub(crate) traffic: Arc<Traffic>,
    pub(crate) queue: AppendQueue,
    /// The partition's remaining in-flight budget in bytes.
    pub(crate) in_flight_bytes: Arc<Semaphore>,
    /// Since when this process has known the expiry mark at this offset.
    pub(crate) expiry_mark_seen: Mutex<Option<(Instant, Offset)>>,
    /// The high watermark that retention has seen last, and when it first saw it.
    pub(crate) seen_end: Mutex<Option<SeenEnd>>,
    /// If a queue has its messages here: the first one that may be unfinished.
    pub(crate) queue_floor: Mutex<Option<Offset>>,
    /// Boxed, so that other partitions stay small.
    pub(crate) keyed: OnceLock<Box<Keyed>>,
}

/// State of a partition's replica on this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionDescription {
    /// The partition's id.
    pub id: PartitionId,
    /// Log start and high watermark.
    pub watermarks: Watermarks,
    /// Total size of all segments in bytes.
    pub size_bytes: u64,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// Current term, which is also the leader epoch.
    pub term: Term,
    /// Whether this node leads the partition.
    pub is_leader: bool,
    /// Whether this node leads the partition, has a quorum, and knows the exact high watermark.
    pub is_serving: bool,
    /// Reason for the quarantine, if the replica is quarantined.
    pub quarantined: Option<String>,
    /// Offset ranges of the corrupt segments, sorted, with exclusive ends. Some of the records in them are
    /// unreadable.
    pub damaged: Vec<(Offset, Offset)>,
}

impl<R: Replica> Partition<R> {
    /// Creates the handle for a running replica. `applied` must come from the
    /// [`PartitionApplier::new`](crate::PartitionApplier::new) call that created the replica's applier.
    /// Changes to `config` apply to subsequent batches. All partitions of the topic share `traffic`.
    pub fn new(
        id: PartitionId,
        replica: R,
        applied: Arc<AppliedState>,
        config: watch::Receiver<Arc<TopicConfig>>,
        clock: Arc<dyn Clock>,
        traffic: Arc<Traffic>,
    ) -> Self {
        Self {
            inner: Arc::new(Inner {
                id,
                instance: LogInstance::unique(),
                status_changes: replica.watch(),
                replica,
                config,
                clock,
                applied,
                traffic,
                queue: AppendQueue::default(),
                in_flight_bytes: Arc::new(Semaphore::new(PARTITION_IN_FLIGHT_BYTES_MAX)),
                expiry_mark_seen: Mutex::new(None),
                seen_end: Mutex::new(None),
                queue_floor: Mutex::new(None),
                keyed: OnceLock::new(),
            }),
        }
    }

    /// Returns the partition's id.
    pub fn id(&self) -> PartitionId {
        self.inner.id
    }

    /// Returns the traffic counters of the partition's topic.
    pub fn traffic(&self) -> &Traffic {
        &self.inner.traffic
    }

    /// Returns the topic's current configuration.
    pub fn config(&self) -> Arc<TopicConfig> {
        self.inner.config()
    }

    /// Appends a batch and waits until it is applied. On return, the batch is readable and stored on a majority
    /// of the replicas, in memory or on disk, depending on the topic's `durability`.
    ///
    /// If the future is dropped, the batch may or may not be written. Even then, batches stay in order and the
    /// in-flight limits apply.
    ///
    /// # Errors
    /// Returns an error if the batch was not written or its outcome is unknown. After
    /// [`PartitionError::DeadlinePassed`] or [`PartitionError::OutcomeUnknown`], the batch might have been
    /// written or might still be written later.
    pub async fn append(&self, batch: Batch, deadline: Instant) -> Result<Appended, PartitionError> {
        self.enqueue(batch, deadline).await?.outcome().await
    }

    /// Validates and queues a batch, waiting while the partition's in-flight budget is exhausted. To pipeline
    /// batches in order, await each call before making the next one, and await the outcomes separately.
    ///
    /// Cancel-safe: if the future is dropped before the batch is queued, the batch is not written.
    ///
    /// # Errors
    /// Returns an error if the batch was not queued. In that case, nothing is written.
    pub async fn enqueue(&self, batch: Batch, deadline: Instant) -> Result<PendingAppend, PartitionError> {
        self.new_append(batch, FirstSequence::Zero, deadline, None)?.wait_and_queue().await
    }

    /// Validates a batch for append and gives it the topic's codec, without queueing it.
    ///
    /// # Errors
    /// Returns an error if the batch is invalid, or if there is no room for it with that codec.
    pub fn new_append(
        &self,
        batch: Batch,
        first: FirstSequence,
        deadline: Instant,
        inspector: Option<&mut dyn Inspector>,
    ) -> Result<NewAppend<R>, PartitionError> {
        let config = self.config();
        let batch =
            validation::check_batch(batch, &config, self.key_home(), self.inner.clock.latest(), inspector)?;
        NewAppend::of_batch(&self.inner, batch, first, None, &config, deadline)
    }

    /// Like [`Partition::append`], but for individual records from clients that do not build batches. The
    /// records of several waiting requests are combined into one batch. Returns the offset of the caller's
    /// first record. The caller's other records follow without a gap.
    ///
    /// # Errors
    /// Returns the same errors as [`Partition::append`].
    pub async fn append_records(
        &self,
        records: Vec<NewRecord>,
        deadline: Instant,
    ) -> Result<Appended, PartitionError> {
        let pending = self.enqueue_records(records, deadline).await?;
        pending.outcome().await
    }

    /// Like [`Partition::enqueue`], but takes individual records, as [`Partition::append_records`] does.
    pub async fn enqueue_records(
        &self,
        records: Vec<NewRecord>,
        deadline: Instant,
    ) -> Result<PendingAppend, PartitionError> {
        self.new_append_of_records(records, deadline)?.wait_and_queue().await
    }

    /// Like [`Partition::new_append`], but takes individual records, as [`Partition::append_records`] does.
    ///
    /// # Errors
    /// Returns an error if a record is invalid.
    pub fn new_append_of_records(
        &self,
        records: Vec<NewRecord>,
        deadline: Instant,
    ) -> Result<NewAppend<R>, PartitionError> {
        validation::check_records(&records, &self.config(), self.inner.clock.latest())?;
        let mut key_hashes = Box::default();
        if let Some(home) = self.key_home() {
            key_hashes = records.iter().filter_map(|record| record.key.as_deref()).map(murmur2).collect();
            home.check(&key_hashes)?;
        }
        Ok(NewAppend::new(&self.inner, Work::Records(records), key_hashes, deadline))
    }

    /// Returns the status that the partition's Raft group on this node reported last. Its `is_serving` does not
    /// change when the leader loses its quorum. Use [`Partition::describe`] to check that too.
    pub fn status(&self) -> RaftGroupStatus {
        self.inner.status_changes.borrow().clone()
    }

    /// Returns the current term, which is also the leader epoch.
    pub fn term(&self) -> Term {
        self.inner.status_changes.borrow().term
    }

    /// Returns the first readable offset, as far as this replica knows.
    pub fn log_start(&self) -> Offset {
        self.inner.watermarks().log_start()
    }

    /// Returns a description of the replica. Reads the size of every segment.
    pub fn describe(&self) -> PartitionDescription {
        let status = self.inner.replica.status();
        PartitionDescription {
            id: self.inner.id,
            watermarks: self.inner.watermarks(),
            size_bytes: self.inner.replica.size_bytes(),
            leader: status.leader,
            term: status.term,
            is_leader: status.is_leader,
            is_serving: status.is_serving,
            quarantined: status.quarantined,
            damaged: self.inner.replica.damaged(),
        }
    }

    /// Advances the log start. The leader proposes a command, and every replica advances its log start when
    /// it applies the command (R8). If the future is dropped or fails, the log start may still move.
    ///
    /// # Errors
    /// The same as for [`Partition::append`].
    pub async fn move_log_start(
        &self,
        offset: Offset,
        reason: LogStartReason,
        deadline: Instant,
    ) -> Result<(), PartitionError> {
        self.inner.replica.announce_start(offset);
        let command = PartitionCommand::SetLogStart { offset, reason };
        match timeout_at(deadline, self.inner.propose(command)).await {
            Ok(outcome) => outcome,
            Err(_) => Err(PartitionError::DeadlinePassed),
        }
    }
}

impl<R: Replica> Inner<R> {
    /// Like those of the replica, but the log start includes cold records.
    pub(crate) fn watermarks(&self) -> Watermarks {
        // In this order, because the applier declares records cold before the replica drops them.
        let local = self.replica.watermarks();
        let start =
            self.applied.archive.cold_start().map_or(local.log_start(), |cold| cold.min(local.log_start()));
        Watermarks::new(start, local.high_watermark(), local.log_end())
    }

    pub(crate) fn config(&self) -> Arc<TopicConfig> {
        Arc::clone(&self.config.borrow())
    }

    /// Returns the Raft group's status if this node leads, has a quorum, and has applied all committed
    /// entries. Otherwise, returns the reason why this node cannot serve requests.
    pub(crate) fn serving_status(&self) -> Result<RaftGroupStatus, PartitionError> {
        if self.status_changes.has_changed().is_err() {
            return Err(PartitionError::Stopped);
        }
        let status = self.replica.status();
        if let Some(reason) = status.quarantined {
            return Err(PartitionError::Quarantined { reason });
        }
        if !status.is_leader {
            let leader = status.leader;
            return Err(PartitionError::NotLeader { leader });
        }
        if !status.is_serving {
            // This node is either a new leader or a leader that has lost its quorum. `status_changes` is not
            // updated when the quorum is lost. In the second case, its last value therefore still has
            // `is_serving` set.
            let knows_the_end = self.status_changes.borrow().is_serving;
            return Err(if knows_the_end { PartitionError::CutOff } else { PartitionError::NotServing });
        }
        Ok(status)
    }

    /// Proposes a command and waits until it is applied.
    pub(crate) async fn propose(&self, command: PartitionCommand) -> Result<(), PartitionError> {
        self.propose_in(None, command).await
    }

    /// Like [`Inner::propose`], but fails if this node leads in another `term` than the given one.
    pub(crate) async fn propose_in(
        &self,
        term: Option<Term>,
        command: PartitionCommand,
    ) -> Result<(), PartitionError> {
        let proposals = vec![Proposal::Control(command.encode())];
        for handle in self.replica.propose_many(term, proposals).await {
            handle.await?;
        }
        Ok(())
    }
}

impl<R: Replica> Clone for Partition<R> {
    fn clone(&self) -> Self {
        Self { inner: Arc::clone(&self.inner) }
    }
}

impl<R: Replica> fmt::Debug for Partition<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Partition").field("id", &self.inner.id).finish_non_exhaustive()
    }
}
