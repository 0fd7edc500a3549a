//! Repairs corrupt segments with batches from other members of the group.
//!
//! Segments contain only committed batches, which are identical on all replicas, so any member can supply them.
//! During the repair, this replica remains a voter and continues to follow the leader (R1). Fetched batches are
//! checked against this replica's run table, which lists the terms and positions of batches.

use std::sync::Arc;
use std::time::Duration;

use highwater_storage::disk::blocking;
use highwater_storage::segment::{
    DamagedSegment, IndexedBatch, RepairOutcome, RepairStep, SegmentError, SegmentRepair, SegmentedLog,
};
use highwater_storage::{Entry, LogId, Payload, RaftLog, StoreError};
use highwater_types::{NodeId, Offset, RaftIndex, Term};
use openraft::async_runtime::watch::WatchReceiver;

use crate::error::{ConsensusError, RefusedRequest};
use crate::message::{FetchBatches, Member, PeerReply, PeerRequest};
use crate::raft_group::RaftGroup;
use crate::raft_host::RaftHost;
use crate::throttle::Throttle;

/// Number of bytes to copy or fetch per turn of the catch-up throttle.
const TURN_BYTES: u32 = 1 << 20;
/// Timeout for a member's response.
pub(crate) const ANSWER_DEADLINE: Duration = Duration::from_secs(10);

/// A repaired segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RepairedSegment {
    /// The corrupt segment that was repaired.
    pub damaged: DamagedSegment,
    /// Number of bytes fetched from other replicas.
    pub fetched_bytes: u64,
}

/// Reason why a segment was not repaired. Except for [`RepairError::Adopting`], the corrupt segment is
/// unchanged and a later attempt may succeed.
#[derive(Debug, Clone, thiserror::Error)]
pub enum RepairError {
    /// The group has no other members.
    #[error(
        "the partition has no other replica to fetch it from: its intact records stay readable. This report ends when \
         the records before offset {next} expire or are deleted, which includes intact ones; or restore the topic from a backup"
    )]
    Alone {
        /// First offset after the corrupt segment.
        next: Offset,
    },
    /// No other member could supply the batches.
    #[error(
        "no other replica can supply the batch of entry {index} now: {reason}. Check that their nodes run and are \
         reachable. Only if each replica has this damage or lacks the batch: restore the topic from a backup, or delete \
         the records before offset {next}, which includes intact ones"
    )]
    NoSource {
        /// First offset after the corrupt segment.
        next: Offset,
        /// Raft index of the first missing batch.
        index: RaftIndex,
        /// Why the last queried member could not supply the batch.
        reason: String,
    },
    /// A history file could not be copied, for this reason.
    #[error("its records cannot be copied from another replica now: {0}")]
    History(String),
    /// Not enough disk space for the repaired segment alongside the corrupt one.
    #[error("the disk has no space for the repaired segment: {0}")]
    NoSpace(Arc<SegmentError>),
    /// The repaired segment failed verification.
    #[error("the repaired segment is still damaged: {0}")]
    NotWhole(StoreError),
    /// The disk failed before anything was changed.
    #[error("the disk failed: {0}")]
    Disk(StoreError),
    /// The disk failed while the corrupt segment was being replaced. The process must exit (R2).
    #[error("the disk failed: {0}")]
    Adopting(StoreError),
}

impl RepairError {
    fn segment(error: SegmentError) -> Self {
        let error = Arc::new(error);
        match &*error {
            SegmentError::NoSpace { .. } => Self::NoSpace(error),
            _ => Self::Disk(error.into()),
        }
    }
}

impl RaftHost {
    /// Repairs a corrupt segment or history file. The transferred bytes count toward the catch-up bandwidth
    /// limit. Returns `None` if no segment is corrupt, or if retention deletes the corrupt segment during the
    /// repair. Cancel-safe: the next call restarts the repair.
    ///
    /// # Errors
    /// Returns a [`RepairError`] if the segment was not repaired.
    pub async fn repair_segment(&self, group: &RaftGroup) -> Result<Option<RepairedSegment>, RepairError> {
        let Some(segments) = group.log().segments().cloned() else { return Ok(None) };
        let Some(damaged) =
            segments.damaged().into_iter().find(|damaged| damaged.next > group.log().history().end())
        else {
            return self.repair_history(group).await;
        };
        let sources = self.sources(group);
        if sources.is_empty() {
            return Err(RepairError::Alone { next: damaged.next });
        }
        // If the journal has failed, the process is about to exit, and the segment cannot be sealed.
        let _ = group.log().unstage().await;
        let (log, base) = (Arc::clone(&segments), damaged.base);
        let begun = blocking(&**segments.disk(), move || log.repair(base)).await;
        let Some(mut repair) = begun.map_err(RepairError::segment)? else { return Ok(None) };
        loop {
            // End the turn before the work begins, so that a slow member or disk does not delay other
            // workers.
            drop(self.catch_up().turn().await);
            let (copied, step) = step(&segments, repair, move |repair| repair.copy(TURN_BYTES.into())).await?;
            repair = copied;
            match step {
                RepairStep::Copied(bytes) => self.catch_up().charge(bytes),
                RepairStep::Complete => break,
                RepairStep::Missing { from, below } => {
                    let wanted = FetchBatches { from, below, bytes_max: TURN_BYTES };
                    let (supplied, bytes) = match self.supply(group, &segments, repair, wanted, &sources).await
                    {
                        Err(error @ RepairError::NoSource { .. }) => {
                            return self.replace_by_history(group, damaged).await?.ok_or(error).map(Some);
                        }
                        supplied => supplied?,
                    };
                    repair = supplied;
                    self.catch_up().charge(bytes);
                }
            }
        }
        let adopted = self.store().adopt_repair(group.id(), repair).await.map_err(|error| match &error {
            StoreError::Segment(segment) if segment.is_damage() => RepairError::NotWhole(error),
            _ => RepairError::Adopting(error),
        })?;
        match adopted {
            RepairOutcome::Repaired { supplied, .. } => {
                Ok(Some(RepairedSegment { damaged, fetched_bytes: supplied }))
            }
            RepairOutcome::SegmentRemoved => Ok(None),
        }
    }

    /// Returns the throttle shared by segment repairs and replication to lagging followers.
    pub fn catch_up(&self) -> &Throttle {
        &self.catch_up
    }

    /// Asks the members one at a time until one supplies at least one of the `wanted` batches. Returns the
    /// number of bytes supplied.
    async fn supply(
        &self,
        group: &RaftGroup,
        segments: &Arc<SegmentedLog>,
        mut repair: SegmentRepair,
        wanted: FetchBatches,
        sources: &[Member],
    ) -> Result<(SegmentRepair, u64), RepairError> {
        let mut reason = String::new();
        for source in sources {
            let request = PeerRequest::FetchBatches(wanted);
            let asked = self.transport().call(*source, group.id(), request, ANSWER_DEADLINE).await;
            let batches = match asked {
                Ok(PeerReply::Batches(entries)) => indexed(entries),
                Ok(_) => {
                    reason = format!("the answer of node {} does not match the request", source.node);
                    continue;
                }
                Err(error) => {
                    reason = error.to_string();
                    continue;
                }
            };
            let (supplied, bytes) = step(segments, repair, move |repair| repair.supply(&batches)).await?;
            repair = supplied;
            if bytes > 0 {
                return Ok((repair, bytes));
            }
            reason = format!("node {} does not have it undamaged", source.node);
        }
        Err(RepairError::NoSource { next: repair.next_offset(), index: wanted.from, reason })
    }

    /// Returns the other members of a group, reachable ones first.
    pub(crate) fn sources(&self, group: &RaftGroup) -> Vec<Member> {
        let Some(raft) = group.raft() else { return Vec::new() };
        let metrics = raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let members = metrics.membership_config.membership().nodes();
        let mut sources: Vec<Member> = members
            .map(|(node, info)| Member { node: NodeId(*node), incarnation: info.incarnation() })
            .filter(|member| member.node != self.node())
            .collect();
        sources.sort_by_key(|member| !self.is_reachable(member.node));
        sources
    }
}

/// Runs one step of a repair on a blocking thread, because the step may wait for the disk.
async fn step<T: Send + 'static>(
    segments: &Arc<SegmentedLog>,
    mut repair: SegmentRepair,
    work: impl FnOnce(&mut SegmentRepair) -> Result<T, SegmentError> + Send + 'static,
) -> Result<(SegmentRepair, T), RepairError> {
    let done = blocking(&**segments.disk(), move || work(&mut repair).map(|done| (repair, done))).await;
    done.map_err(RepairError::segment)
}

fn indexed(entries: Vec<Entry>) -> Vec<IndexedBatch> {
    let batches = entries.into_iter().filter_map(|entry| match entry.payload {
        Payload::Batch(batch) => Some(IndexedBatch { index: entry.id.index, term: entry.id.term, batch }),
        Payload::Blank | Payload::Membership(_) | Payload::Control(_) => None,
    });
    batches.collect()
}

/// Reads batches for another member and verifies their checksums, as [`PeerReply::Batches`] describes.
///
/// # Errors
/// Returns an error if the disk fails.
pub(crate) async fn read_batches(
    log: &Arc<RaftLog>,
    wanted: FetchBatches,
) -> Result<Vec<Entry>, RefusedRequest> {
    let Some(segments) = log.segments().cloned() else { return Ok(Vec::new()) };
    let disk = Arc::clone(segments.disk());
    let FetchBatches { from, below, bytes_max } = wanted;
    let id = log.entry_id(from);
    let no_copy = || {
        Ok(vec![Entry { id: id.unwrap_or(LogId { term: Term::ZERO, index: from }), payload: Payload::Blank }])
    };
    if id > log.applied_id() {
        let mut entries = log.load_entries(from, from.next(), 0).await.map_err(ConsensusError::Log)?;
        entries.retain(|entry| matches!(&entry.payload, Payload::Batch(batch) if batch.verify().is_ok()));
        return if entries.is_empty() { no_copy() } else { Ok(entries) };
    }
    let bytes_max = bytes_max.min(TURN_BYTES) as usize;
    let read = blocking(&*disk, move || segments.batches_at_indexes(from, below, bytes_max)).await;
    if read.as_ref().map_or_else(SegmentError::is_damage, Vec::is_empty) {
        return no_copy();
    }
    let found = read.map_err(|error| ConsensusError::Log(error.into()))?;
    let entry = |batch: IndexedBatch| Entry {
        id: LogId { term: batch.term, index: batch.index },
        payload: Payload::Batch(batch.batch),
    };
    Ok(found.into_iter().map(entry).collect())
}
