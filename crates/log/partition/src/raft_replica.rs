//! Implements [`Replica`] for [`RaftGroup`], using the group's segments.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use highwater_consensus::{
    ConsensusError, Proposal, ProposalHandle, RaftGroup, RaftGroupStatus, Reservation, ReserveError,
};
use highwater_storage::Watermarks;

use highwater_storage::segment::{LogSlices, SegmentError, SegmentInfo, SegmentedLog};
use highwater_types::{NodeId, Offset, Term, TimestampMs};
use tokio::sync::watch;

use crate::error::PartitionError;
use crate::replica::{NoRoom, Replica};

impl Replica for RaftGroup {
    type Reservation = Reservation;
    type Handle = AppliedHandle;

    async fn make_room(&self, bytes: usize) {
        self.log().make_room(bytes).await;
    }

    fn reserve(&self, bytes: usize) -> Result<Reservation, NoRoom> {
        self.log().reserve_in(bytes, self.usable_space()).map_err(|error| match error {
            ReserveError::Busy => NoRoom::Busy,
            ReserveError::NoSpace { bytes } => NoRoom::Refused(PartitionError::NoSpace { bytes }),
            ReserveError::Quarantined(reason) => NoRoom::Refused(PartitionError::Quarantined { reason }),
            ReserveError::Failed(reason) => NoRoom::Refused(PartitionError::ReserveFailed { reason }),
        })
    }

    fn blocking_full_disks(&self) -> Option<Vec<NodeId>> {
        RaftGroup::blocking_full_disks(self)
    }

    fn announce_start(&self, offset: Offset) {
        self.log().announce_start(offset);
    }

    async fn room_changed(&self) {
        self.log().room_changed().await;
    }

    async fn propose_many(&self, term: Option<Term>, proposals: Vec<Proposal>) -> Vec<AppliedHandle> {
        let handles = RaftGroup::propose_many(self, term, proposals).await;
        handles.into_iter().map(AppliedHandle).collect()
    }

    fn status(&self) -> RaftGroupStatus {
        RaftGroup::status(self)
    }

    fn watch(&self) -> watch::Receiver<RaftGroupStatus> {
        RaftGroup::watch(self)
    }

    async fn until_settled(&self) {
        RaftGroup::until_settled(self).await;
    }

    fn lacks_majority_for(&self, time: Duration) -> bool {
        RaftGroup::lacks_majority_for(self, time)
    }

    fn round_trip(&self) -> Duration {
        RaftGroup::round_trip(self)
    }

    fn watermarks(&self) -> Watermarks {
        self.log().watermarks()
    }

    fn is_readable(&self) -> bool {
        self.log().segments().is_some()
    }

    fn keys_removed_below(&self) -> Offset {
        self.log().history().keys_removed_below()
    }

    fn clean_below(&self) -> Offset {
        self.log().history().cleanliness().clean_below
    }

    async fn read_history(&self, from: Offset, bytes_max: usize) -> Option<Result<LogSlices, PartitionError>> {
        let log = (from < self.log().history().end()).then(|| Arc::clone(self.log()))?;
        let read = self.log().reading(move || log.read_records(from, bytes_max)).await;
        Some(read.map_err(|error| read_failed(self, from, &error)))
    }

    async fn read(&self, from: Offset, below: Offset, bytes_max: usize) -> Result<LogSlices, PartitionError> {
        let segments = segments_of(self)?;
        let error = match self.log().load_batches(from, below, bytes_max).await {
            Ok(read) => return Ok(read),
            Err(error) => read_failed(self, from, &error),
        };
        let PartitionError::Damaged { offset, reason, is_alone } = error else { return Err(error) };
        let segments = Arc::clone(segments);
        let end = Box::pin(self.log().reading(move || segments.end_of_damage(from))).await;
        Err(match end.filter(|next| *next > from) {
            Some(next) if is_alone && self.is_sole_voter() => PartitionError::Lost { offset, next, reason },
            Some(next) => {
                let reason = format!("{reason}; the next readable offset is {next}");
                PartitionError::Damaged { offset, reason, is_alone }
            }
            None => PartitionError::Damaged { offset, reason, is_alone },
        })
    }

    fn offset_for_time(
        &self,
        time: TimestampMs,
        from: Offset,
        below: Offset,
    ) -> Result<Option<(Offset, TimestampMs)>, PartitionError> {
        segments_of(self)?;
        self.log().offset_for_time(time, from, below).map_err(|error| read_failed(self, from, &error))
    }

    fn max_timestamp(&self) -> Result<Option<(Offset, TimestampMs)>, PartitionError> {
        let segments = segments_of(self)?;
        if self.log().history().end() > Offset::ZERO {
            let latest =
                self.log().files().iter().map(|file| file.max_timestamp).max().unwrap_or(TimestampMs::NONE);
            return self.offset_for_time(latest, Offset::ZERO, self.watermarks().high_watermark());
        }
        segments.max_timestamp().map_err(|error| read_failed(self, segments.start_offset(), &error))
    }

    fn term_at(&self, offset: Offset) -> Option<Term> {
        self.log().term_at(offset)
    }

    fn end_offset_for_term(&self, term: Term) -> Option<(Term, Offset)> {
        self.log().end_offset_for_term(term)
    }

    fn segments(&self) -> Vec<SegmentInfo> {
        self.log().files()
    }

    fn size_bytes(&self) -> u64 {
        self.log().size_bytes()
    }

    fn damaged(&self) -> Vec<(Offset, Offset)> {
        let damaged = self.log().damaged();
        damaged.into_iter().map(|segment| (segment.base, segment.next)).collect()
    }

    fn roll_if_expired(&self, now: TimestampMs) -> Result<bool, PartitionError> {
        let segments = segments_of(self)?;
        segments.roll_if_expired(now).map_err(|error| PartitionError::RollFailed {
            offset: segments.next_offset(),
            reason: error.to_string(),
        })
    }
}

/// Future for the outcome of a proposal. Errors are converted to [`PartitionError`].
pub struct AppliedHandle(ProposalHandle);

impl Future for AppliedHandle {
    type Output = Result<Option<Offset>, PartitionError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.0).poll(context).map(|outcome| {
            let proposed = outcome.map_err(|error| write_failed(&error))?;
            Ok(proposed.base_offset)
        })
    }
}

/// Returns the partition's segments.
///
/// # Errors
/// Returns an error if the segments are too corrupt to be opened.
fn segments_of(group: &RaftGroup) -> Result<&Arc<SegmentedLog>, PartitionError> {
    group.log().segments().ok_or_else(|| PartitionError::Quarantined {
        reason: group.status().quarantined.unwrap_or_else(|| "its segments could not be opened".to_owned()),
    })
}

pub(crate) fn read_failed(group: &RaftGroup, offset: Offset, error: &SegmentError) -> PartitionError {
    if error.is_damage() {
        let status = group.status();
        let voters = status.voters.iter().flatten().filter(|voter| **voter != group.node());
        let is_alone = status.quarantined.is_some() || voters.chain(&*status.learners).next().is_none();
        return PartitionError::Damaged { offset, reason: error.to_string(), is_alone };
    }
    PartitionError::ReadFailed { offset, reason: error.to_string() }
}

/// Converts the error from a failed proposal to a [`PartitionError`].
pub(crate) fn write_failed(error: &ConsensusError) -> PartitionError {
    match error {
        ConsensusError::NotLeader { leader } => PartitionError::NotLeader { leader: *leader },
        ConsensusError::NoLeader { .. } | ConsensusError::PredecessorRejected => {
            PartitionError::NotLeader { leader: None }
        }
        ConsensusError::Quarantined { reason } => PartitionError::Quarantined { reason: reason.clone() },
        ConsensusError::Unknown { .. } => PartitionError::Stopped,
        ConsensusError::Stopped
        | ConsensusError::Discarded
        | ConsensusError::Failed { .. }
        | ConsensusError::Log(_)
        | ConsensusError::Store(_) => PartitionError::OutcomeUnknown { reason: error.to_string() },
    }
}
