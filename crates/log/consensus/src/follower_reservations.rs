//! Reserves disk space for entries that a follower has appended but not yet applied (R3).
//!
//! A leader reserves space before it proposes an entry, and a follower before it appends one. A follower that
//! cannot reserve the space rejects the request, and the leader retries later. Without a reservation, the
//! append itself could run out of space, which would stop the group's Raft core and then the node.
//!
//! If the leader sends a refused entry again and has not committed it meanwhile, the majority needs this follower. The entry
//! may then take most of the disk's reserve, because no later entry could commit without it (R29).
//!
//! An entry's space in the segment stays reserved until the entry is applied or replaced, because this file holds its
//! [`Reservation`] until then.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use highwater_storage::{FreeSpace, LogId, Payload, RaftLog, Reservation, ReserveError};
use highwater_types::{RaftIndex, Term};
use parking_lot::Mutex;

use crate::message::AppendEntries;

/// Disk space reserved for the entries of one group.
#[derive(Default)]
pub(crate) struct FollowerReservations {
    held: Mutex<BTreeMap<RaftIndex, (Term, Reservation)>>,
    /// The last entry of the latest request with entries, if that was refused for lack of space. Never locked during I/O.
    refused: Mutex<Option<RaftIndex>>,
    /// See [`RaftGroup::let_batches_use_reserve`](crate::RaftGroup::let_batches_use_reserve).
    pub(crate) may_use_reserve: AtomicBool,
}

impl FollowerReservations {
    /// Reserves space for all entries that do not have a reservation yet.
    ///
    /// # Errors
    /// Returns an error, and reserves nothing, if there is not enough space. A reservation could keep the active segment
    /// from being deleted.
    pub(crate) fn reserve(&self, log: &Arc<RaftLog>, append: &AppendEntries) -> Result<(), ReserveError> {
        let Some(last) = append.entries.last() else { return Ok(()) };
        let (first, count) = (append.entries[0].id, append.entries.len() as u64);
        assert_eq!(
            first.index.0 + count - 1,
            last.id.index.0,
            "group {} reserves for unchecked entries",
            log.id()
        );
        let (applied, refused) = (log.applied_id(), *self.refused.lock());
        let mut held = self.held.lock();
        let mut batches = append
            .entries
            .iter()
            .filter_map(|entry| {
                let Payload::Batch(batch) = &entry.payload else { return None };
                let is_held = held.get(&entry.id.index).is_some_and(|(term, _)| *term == entry.id.term);
                (Some(entry.id) > applied && !is_held).then(|| (entry.id, batch.size_in_bytes()))
            })
            .peekable();
        let is_needed = batches
            .peek()
            .is_some_and(|(first, _)| Some(first.index) <= refused && Some(*first) > append.committed);
        let usable = match is_needed {
            true if log.unconfirmed_start().is_some() => FreeSpace::AlmostAll,
            true => FreeSpace::MostOfReserve,
            false => self.usable_space(),
        };
        let reserved = batches.map(|(id, bytes)| Ok((id.index, (id.term, log.reserve_in(bytes, usable)?))));
        let reserved = reserved.collect::<Result<Vec<_>, ReserveError>>();
        match &reserved {
            Ok(_) => *self.refused.lock() = None,
            Err(ReserveError::NoSpace { .. }) => *self.refused.lock() = Some(last.id.index),
            Err(_) => {}
        }
        for (index, (term, reservation)) in reserved? {
            let replaced = held.insert(index, (term, reservation)).map(|(term, _)| term);
            assert_ne!(replaced, Some(term), "group {} has reserved twice for entry {index}", log.id());
        }
        Ok(())
    }

    /// Returns the space for batches that nothing waits for yet.
    pub(crate) fn usable_space(&self) -> FreeSpace {
        match self.may_use_reserve.load(Ordering::Relaxed) {
            true => FreeSpace::MostOfReserve,
            false => FreeSpace::AboveReserve,
        }
    }

    /// Returns whether the leader's next entries have found no room.
    pub(crate) fn has_refused(&self) -> bool {
        self.refused.lock().is_some()
    }

    /// Releases the journal space of stored entries. It would otherwise count twice until they are applied.
    pub(crate) fn journaled(&self, first: RaftIndex, last: RaftIndex) {
        assert!(first <= last, "entries {first} to {last} were stored");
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
        *self.refused.lock() = None;
    }

    /// Releases the reservations of all entries after `last`, because these entries have been truncated.
    pub(crate) fn release_after(&self, last: Option<LogId>) {
        let end = last.map_or(RaftIndex::ZERO, |last| last.index.next());
        self.held.lock().extract_if(end.., |_, _| true).for_each(drop);
    }
}
