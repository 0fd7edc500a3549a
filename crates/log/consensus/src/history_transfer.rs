//! Fetches compacted records from other replicas: before a snapshot is installed (C2), and to repair a history file.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use highwater_storage::disk::blocking;
use highwater_storage::history::{CleanerStatus, Contents, HistoryChunk, HistoryCopy, HistoryError};
use highwater_storage::segment::DamagedSegment;
use highwater_storage::{RaftLog, RaftLogSnapshot};
use highwater_types::{NodeId, Offset};
use tokio::sync::OwnedMutexGuard;
use tokio::time::Instant;

use crate::rejoin_as_new_member::ANY_INCARNATION;
use crate::run_to_end::run_to_end;
use crate::{
    ConsensusError, Member, PeerReply, PeerRequest, RaftGroup, RaftHost, RefusedRequest, RepairError,
    RepairedSegment, SnapshotTransfer, Throttle,
};

const CHUNK_BYTES: usize = 1 << 20;
const CHUNK_DEADLINE: Duration = Duration::from_secs(10);
/// An operator's command waits for these answers.
const STATUS_DEADLINE: Duration = Duration::from_secs(2);
/// After this time, a snapshot is refused although its copy makes progress. The leader sends it again, or a newer one, and the
/// copy continues. A history of any size therefore fits the deadline of a snapshot.
const COPY_TIME_MAX: Duration = Duration::from_secs(30);

/// Keeps a complete copy ready for its snapshot, and other snapshots out.
pub(crate) struct StagedHistory {
    _contents: Arc<Contents>,
    _turn: OwnedMutexGuard<Option<Box<HistoryCopy>>>,
}

/// What became of a request for the next chunk.
enum Fetched {
    Bytes(u64),
    /// No source has it at the moment, for this reason. The copy is unchanged.
    Unavailable(String),
}

impl RaftHost {
    /// Copies the records before a snapshot, if it has any and would take effect.
    pub(crate) async fn stage_history(
        &self,
        group: &RaftGroup,
        leader: NodeId,
        transfer: &SnapshotTransfer,
    ) -> Result<Option<StagedHistory>, RefusedRequest> {
        let is_needed = |snapshot: &RaftLogSnapshot| {
            snapshot.history.is_some() && Some(snapshot.last) > group.log().applied_id()
        };
        let Some(snapshot) = RaftLogSnapshot::decode(&transfer.state).ok().filter(is_needed) else {
            return Ok(None);
        };
        let others = self.sources(group).into_iter().map(|member| member.node).filter(|node| *node != leader);
        let sources = [leader].into_iter().chain(others).collect();
        let offsets = snapshot.log_start..snapshot.next_offset;
        // A broken connection drops this future. The copy, which may be the work of hours, must outlive it.
        run_to_end(stage(group.clone(), Arc::clone(&self.catch_up), sources, offsets)).await.map(Some)
    }

    /// Replaces the first damaged history file. Returns `None` if there is none.
    pub(crate) async fn repair_history(
        &self,
        group: &RaftGroup,
    ) -> Result<Option<RepairedSegment>, RepairError> {
        let first = group.log().history().damaged().into_iter().next();
        let Some((damaged, copy)) = first.zip(HistoryCopy::of_damaged_file(group.log())) else {
            return Ok(None);
        };
        self.complete_repair(group, damaged, copy).await.map(Some)
    }

    /// Extends the history beyond a damaged segment that another replica has compacted, and therefore cannot supply. The next
    /// purge then removes the segment. Returns `None` if no replica has compacted it.
    pub(crate) async fn replace_by_history(
        &self,
        group: &RaftGroup,
        damaged: DamagedSegment,
    ) -> Result<Option<RepairedSegment>, RepairError> {
        for source in self.sources(group) {
            let status = group.cleaner_status(source.node).await.unwrap_or_default();
            if status.clean_below.max(status.keys_removed_below) > Offset::ZERO {
                let copy = HistoryCopy::up_to(group.log(), damaged.next, None);
                return self.complete_repair(group, damaged, copy).await.map(Some);
            }
        }
        Ok(None)
    }

    async fn complete_repair(
        &self,
        group: &RaftGroup,
        damaged: DamagedSegment,
        mut copy: HistoryCopy,
    ) -> Result<RepairedSegment, RepairError> {
        let sources: Vec<_> = self.sources(group).into_iter().map(|member| member.node).collect();
        if sources.is_empty() {
            return Err(RepairError::Alone { next: damaged.next });
        }
        let (failed, mut fetched_bytes) = (|error: HistoryError| RepairError::History(error.to_string()), 0);
        while !copy.missing().is_empty() {
            let log_start = group.log().watermarks().log_start();
            match fetch_chunk(group, self.catch_up(), copy, &sources, log_start).await.map_err(failed)? {
                (longer, Fetched::Bytes(bytes)) => (copy, fetched_bytes) = (longer, fetched_bytes + bytes),
                (_, Fetched::Unavailable(reason)) => return Err(RepairError::History(reason)),
            }
        }
        copy.adopt().map_err(failed)?;
        self.cleaner_wanted().notify_one();
        Ok(RepairedSegment { damaged, fetched_bytes })
    }
}

impl RaftGroup {
    /// Asks a member how far its cleaner has come, and wakes the cleaner of another node. Returns `None` for a node that is
    /// not reachable. Nodes below the feature level of compaction refuse this.
    pub async fn cleaner_status(&self, node: NodeId) -> Option<CleanerStatus> {
        if node == self.node() {
            return Some(self.log().history().status());
        }
        self.shared.liveness.support_from(node, Duration::ZERO)?;
        Some(match self.ask_any_incarnation(node, PeerRequest::GetCleanerStatus, STATUS_DEADLINE).await {
            Ok(PeerReply::CleanerStatus(status)) => status,
            other => CleanerStatus { failure: other.err(), ..CleanerStatus::default() },
        })
    }

    /// Deletes an unfinished copy if the replica has got the same records as entries, from another leader.
    pub(crate) fn drop_needless_copy(&self) {
        if let Ok(mut copy) = self.shared.history_copy.try_lock() {
            copy.take_if(|copy| copy.missing().end <= self.log().watermarks().high_watermark());
        }
    }

    /// Sends a request that any incarnation of a replica answers.
    pub(crate) async fn ask_any_incarnation(
        &self,
        node: NodeId,
        request: PeerRequest,
        deadline: Duration,
    ) -> Result<PeerReply, String> {
        let any = Member { node, incarnation: ANY_INCARNATION };
        self.shared.transport.call(any, self.id(), request, deadline).await.map_err(|error| error.to_string())
    }
}

pub(crate) async fn read_chunk(log: &Arc<RaftLog>, from: Offset) -> Result<HistoryChunk, ConsensusError> {
    let reader = Arc::clone(log);
    let read = blocking(log.disk(), move || HistoryChunk::read(&reader, from, CHUNK_BYTES)).await;
    read.map_err(|error| ConsensusError::Log(error.into()))
}

async fn stage(
    group: RaftGroup,
    throttle: Arc<Throttle>,
    sources: Vec<NodeId>,
    offsets: Range<Offset>,
) -> Result<StagedHistory, RefusedRequest> {
    let refused = |reason: String| RefusedRequest::HistoryMissing { reason };
    let mut turn = Arc::clone(&group.shared.history_copy).lock_owned().await;
    let end = offsets.end;
    let log_start = || offsets.start.max(group.log().watermarks().log_start());
    // More restored records may have returned to the leader since its previous snapshot.
    let earlier = turn.take().filter(|copy| copy.lacks_below <= log_start());
    let mut copy = HistoryCopy::up_to(group.log(), end, earlier.map(|copy| *copy));
    let deadline = Instant::now() + COPY_TIME_MAX;
    while !copy.missing().is_empty() {
        let fetched;
        (copy, fetched) = fetch_chunk(&group, &throttle, copy, &sources, log_start())
            .await
            .map_err(|error| refused(error.to_string()))?;
        let reason = match fetched {
            Fetched::Bytes(_) if Instant::now() < deadline => continue,
            Fetched::Bytes(_) => format!("the copy has reached offset {}", copy.missing().start),
            Fetched::Unavailable(reason) => reason,
        };
        tracing::info!(group = %group.id(), below = %end, reason, "the replica still copies compacted records");
        *turn = Some(Box::new(copy));
        return Err(refused(reason));
    }
    let contents = copy.stage().map_err(|error| refused(error.to_string()))?;
    Ok(StagedHistory { _contents: contents, _turn: turn })
}

/// Extends a copy from the first source that can. If none can, and one has dropped tombstones that the copy needs, the copy
/// starts over. A source that is behind is waited for, because its cleaner catches up. The copy must be complete from
/// `log_start` on.
async fn fetch_chunk(
    group: &RaftGroup,
    throttle: &Throttle,
    mut copy: HistoryCopy,
    sources: &[NodeId],
    log_start: Offset,
) -> Result<(HistoryCopy, Fetched), HistoryError> {
    drop(throttle.turn().await);
    let (from, mut reason, mut is_incompatible) = (copy.missing().start, None, false);
    for &node in sources {
        let chunk = match group.ask_any_incarnation(node, PeerRequest::FetchHistory(from), CHUNK_DEADLINE).await
        {
            Ok(PeerReply::History(chunk)) if chunk.next > from && chunk.lacks_below <= from.max(log_start) => {
                chunk
            }
            other => {
                reason.get_or_insert(
                    other.err().unwrap_or_else(|| format!("node {node} does not have offset {from} yet")),
                );
                continue;
            }
        };
        let is_ahead = copy.has_missed_tombstones_of(&chunk);
        let (bytes, appended) = (
            chunk.batches.len() as u64,
            blocking(group.log().disk(), move || (copy.append(chunk), copy)).await,
        );
        throttle.charge(bytes);
        match appended {
            (Err(HistoryError::Incompatible), unchanged) => {
                reason.get_or_insert(format!("node {node} has not compacted far enough yet"));
                (copy, is_incompatible) = (unchanged, is_incompatible || is_ahead);
            }
            (result, copy) => return result.map(|()| (copy, Fetched::Bytes(bytes))),
        }
    }
    if !is_incompatible {
        return Ok((copy, Fetched::Unavailable(reason.unwrap_or_default())));
    }
    tracing::info!(group = %group.id(), "the replica has missed tombstones, and copies all compacted records again");
    Ok((blocking(group.log().disk(), move || copy.start_over()).await, Fetched::Bytes(0)))
}
