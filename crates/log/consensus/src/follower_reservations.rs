//! Reserves disk space for entries that a follower has appended but not yet applied (R3).
//!
//! A leader reserves space before it proposes an entry, and a follower before it appends one. A follower that
//! cannot reserve the space rejects the request, and the leader retries later. Without a reservation, the
//! append itself could run out of space, which would stop the group's Raft core and then the node.
//!
//! An entry's space in the segment stays reserved until the entry is applied or replaced, because this file holds its
//! [`Reservation`] until then.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_storage::{Entry, LogId, Payload, RaftLog, Reservation, ReserveError};
use highwater_types::{RaftIndex, Term};
use parking_lot::Mutex;

/// Disk space reserved for the entries of one group.
#[derive(Default)]
pub(crate) struct FollowerReservations {
    held: Mutex<BTreeMap<RaftIndex, (Term, Reservation)>>,
}

impl FollowerReservations {
    /// Reserves space for all `entries` that do not have a reservation yet.
    ///
    /// # Errors
    /// Returns an error if there is not enough space. Reservations made before the failure are kept, because
    /// the leader will resend the same entries.
    pub(crate) fn reserve(&self, log: &Arc<RaftLog>, entries: &[Entry]) -> Result<(), ReserveError> {
        let applied = log.applied_id();
        let mut held = self.held.lock();
        for entry in entries.iter().filter(|entry| Some(entry.id) > applied) {
            let Payload::Batch(batch) = &entry.payload else { continue };
            if held.get(&entry.id.index).is_some_and(|(term, _)| *term == entry.id.term) {
                continue;
            }
            let reservation = log.reserve(batch.size_in_bytes())?;
            held.insert(entry.id.index, (entry.id.term, reservation));
        }
        Ok(())
    }

    /// Releases the journal space of stored entries. It would otherwise count twice until they are applied.
    pub(crate) fn journaled(&self, first: RaftIndex, last: RaftIndex) {
        self.held.lock().range_mut(first..=last).for_each(|(_, (_, reservation))| reservation.journaled());
    }

    /// Ends the reservation of an applied entry. The entry now occupies that space in its segment.
    pub(crate) fn applied(&self, index: RaftIndex) {
        if let Some((_, reservation)) = self.held.lock().remove(&index) {
            reservation.consumed();
        }
    }

    /// Releases the reservations up to and including `index`, after a snapshot has replaced the entries.
    pub(crate) fn release_up_to(&self, index: RaftIndex) {
        let mut held = self.held.lock();
        let after = held.split_off(&index.next());
        drop(std::mem::replace(&mut *held, after));
    }

    /// Releases the reservations of all entries after `last`, because these entries have been truncated.
    pub(crate) fn release_after(&self, last: Option<LogId>) {
        let end = last.map_or(RaftIndex::ZERO, |last| last.index.next());
        self.held.lock().extract_if(end.., |_, _| true).for_each(drop);
    }
}
