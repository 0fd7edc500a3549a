//! Decides which markers a decided transaction sends, and when it is complete (T2, T7).

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_types::PartitionId;

use super::{Coordinator, Now};
use crate::state::{Change, IdState};
use crate::{Markers, Outcome, Phase, Status};

/// A completion need not be durable, because markers may be repeated. It waits this long for an entry that it can share.
const COMPLETION_LINGER: Duration = Duration::from_millis(200);

impl Coordinator {
    /// Notes that only these participants, which may be none, still need the marker. Their topics are deleted, so the
    /// transaction can [complete](Coordinator::complete) without them (T7).
    pub fn owe(&mut self, markers: &Markers) {
        let before = self.state.owed.participants(markers.transaction());
        let mut left = markers.clone();
        if self.ending(markers).is_none() {
            // A late call must not bring back a participant that has confirmed the marker.
            let before: BTreeSet<&PartitionId> = before.iter().collect();
            left.participants.retain(|participant| before.contains(participant));
        }
        if left.participants.len() != before.len() {
            self.log(Change::MarkersOwed(left));
        }
    }

    /// Notes that all participants have confirmed these markers, or are owed them. The producer's next transaction may
    /// then begin (T2).
    pub fn complete(&mut self, now: Now, markers: &Markers) {
        let Some(status) = self.ending(markers) else { return };
        let log_at = self.log_at.unwrap_or(now.uptime + COMPLETION_LINGER);
        self.update(now, &markers.id, Status { phase: Phase::Complete(markers.outcome), ..status }, Vec::new());
        self.log_at = Some(log_at);
    }

    /// Returns whether the id's transaction waits for [`Coordinator::complete`].
    pub fn is_ending(&self, id: &str) -> bool {
        self.status(id).is_ok_and(|status| status.phase.is_ending())
    }

    pub(super) fn send_markers(&mut self, id: &str, outcome: Outcome) {
        let IdState { status, participants } = &self.state.ids[id];
        // The marker keeps the id of the records, even if the producer has used up its epochs and got a new id.
        let producer =
            if status.producer == status.writer { status.writer } else { status.writer.with_next_epoch() };
        let participants = participants.iter().copied().collect();
        self.unsent.push(Markers { id: id.to_owned(), producer, number: status.number, outcome, participants });
    }

    /// Returns the status of the markers' transaction, unless it is complete.
    fn ending(&self, markers: &Markers) -> Option<Status> {
        let status = self.status(&markers.id).ok()?;
        (status.phase.is_ending() && status.transaction() == markers.transaction()).then_some(status)
    }
}
