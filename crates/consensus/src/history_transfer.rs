//! Fetches compacted records from other replicas: before a snapshot is installed (C2), and to repair a history file.

use std::sync::Arc;
use std::time::Duration;

use highwater_storage::disk::blocking;
use highwater_storage::history::{CleanerStatus, Contents, HistoryChunk, HistoryCopy, HistoryError};
use highwater_storage::{RaftLog, RaftLogSnapshot};
use highwater_types::{Incarnation, NodeId, Offset};
use tokio::sync::OwnedMutexGuard;
use tokio::time::Instant;

use crate::{
    ConsensusError, Member, PeerReply, PeerRequest, RaftGroup, RaftHost, RefusedRequest, RepairError,
    RepairedSegment, SnapshotTransfer,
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
        let refused = |reason: String| RefusedRequest::HistoryMissing { reason };
        let mut turn = Arc::clone(&group.shared.history_copy).lock_owned().await;
        let mut copy = HistoryCopy::up_to(group.log(), snapshot.next_offset, turn.take().map(|copy| *copy));
        let others = self.sources(group).into_iter().map(|member| member.node).filter(|node| *node != leader);
        let (sources, deadline): (Vec<_>, _) =
            ([leader].into_iter().chain(others).collect(), Instant::now() + COPY_TIME_MAX);
        while !copy.missing().is_empty() {
            let fetched;
            (copy, fetched) =
                self.fetch_chunk(group, copy, &sources).await.map_err(|error| refused(error.to_string()))?;
            let reason = match fetched {
                Fetched::Bytes(_) if Instant::now() < deadline => continue,
                Fetched::Bytes(_) => format!("the copy has reached offset {}", copy.missing().start),
                Fetched::Unavailable(reason) => reason,
            };
            tracing::info!(group = %group.id(), below = %snapshot.next_offset, reason, "the replica still copies compacted records");
            *turn = Some(Box::new(copy));
            return Err(refused(reason));
        }
        let contents = copy.stage().map_err(|error| refused(error.to_string()))?;
        Ok(Some(StagedHistory { _contents: contents, _turn: turn }))
    }

    /// Replaces the first damaged history file. Returns `None` if there is none.
    pub(crate) async fn repair_history(
        &self,
        group: &RaftGroup,
    ) -> Result<Option<RepairedSegment>, RepairError> {
        let first = group.log().history().damaged().into_iter().next();
        let Some((damaged, mut copy)) = first.zip(HistoryCopy::of_damaged_file(group.log())) else {
            return Ok(None);
        };
        let sources: Vec<_> = self.sources(group).into_iter().map(|member| member.node).collect();
        if sources.is_empty() {
            return Err(RepairError::Alone { next: damaged.next });
        }
        let (failed, mut fetched_bytes) = (|error: HistoryError| RepairError::History(error.to_string()), 0);
        while !copy.missing().is_empty() {
            match self.fetch_chunk(group, copy, &sources).await.map_err(failed)? {
                (longer, Fetched::Bytes(bytes)) => (copy, fetched_bytes) = (longer, fetched_bytes + bytes),
                (_, Fetched::Unavailable(reason)) => return Err(RepairError::History(reason)),
            }
        }
        copy.adopt().map_err(failed)?;
        self.cleaner_wanted().notify_one();
        Ok(Some(RepairedSegment { damaged, fetched_bytes }))
    }

    /// Extends a copy from the first source that can. If only incompatible ones have the records, the copy starts over.
    async fn fetch_chunk(
        &self,
        group: &RaftGroup,
        mut copy: HistoryCopy,
        sources: &[NodeId],
    ) -> Result<(HistoryCopy, Fetched), HistoryError> {
        drop(self.catch_up().turn().await);
        let (from, mut reason, mut is_incompatible) = (copy.missing().start, None, false);
        for &node in sources {
            let chunk = match group.ask_any_incarnation(node, PeerRequest::FetchHistory(from), CHUNK_DEADLINE).await {
                Ok(PeerReply::History(chunk)) if chunk.next > from => chunk,
                other => {
                    reason.get_or_insert(
                        other.err().unwrap_or_else(|| format!("node {node} does not have offset {from} yet")),
                    );
                    continue;
                }
            };
            let (bytes, appended) = (
                chunk.batches.len() as u64,
                blocking(group.log().disk(), move || (copy.append(chunk), copy)).await,
            );
            self.catch_up().charge(bytes);
            match appended {
                (Err(HistoryError::Incompatible), unchanged) => (copy, is_incompatible) = (unchanged, true),
                (result, copy) => return result.map(|()| (copy, Fetched::Bytes(bytes))),
            }
        }
        if !is_incompatible {
            return Ok((copy, Fetched::Unavailable(reason.unwrap_or_default())));
        }
        tracing::info!(group = %group.id(), "the replica has missed tombstones, and copies all compacted records again");
        Ok((blocking(group.log().disk(), move || copy.start_over()).await, Fetched::Bytes(0)))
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
    async fn ask_any_incarnation(&self, node: NodeId, request: PeerRequest, deadline: Duration) -> Result<PeerReply, String> {
        let any = Member { node, incarnation: Incarnation(0) };
        self.shared.transport.call(any, self.id(), request, deadline).await.map_err(|error| error.to_string())
    }
}

pub(crate) async fn read_chunk(log: &Arc<RaftLog>, from: Offset) -> Result<HistoryChunk, ConsensusError> {
    let reader = Arc::clone(log);
    let read = blocking(log.disk(), move || HistoryChunk::read(&reader, from, CHUNK_BYTES)).await;
    read.map_err(|error| ConsensusError::Log(error.into()))
}
