//! The markers that partitions have missed because their topic was deleted. The topic may come back (T7).
//!
//! They outlive their transactional id. A partition is owed at most one marker of each producer id, and nothing once its
//! topic is erased.

use std::collections::{BTreeMap, BTreeSet};

use highwater_types::ProducerId;

use crate::{Markers, Participant};

/// By producer id and number. Each entry has a participant.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct OwedMarkers(BTreeMap<(ProducerId, i32), Markers>);

impl OwedMarkers {
    pub(crate) fn all(&self) -> impl Iterator<Item = &Markers> {
        self.0.values()
    }

    /// Returns who is owed the marker of the same transaction.
    pub(crate) fn participants(&self, markers: &Markers) -> &[Participant] {
        self.0.get(&key(markers)).map(|owed| owed.participants.as_slice()).unwrap_or_default()
    }

    /// Returns whether one of the participants is owed a marker of this producer.
    pub(crate) fn concern(&self, producer: ProducerId, participants: &BTreeSet<Participant>) -> bool {
        let own = self.0.range((producer, i32::MIN)..=(producer, i32::MAX));
        own.flat_map(|(_, owed)| &owed.participants).any(|owed| participants.contains(owed))
    }

    pub(crate) fn replace(&mut self, markers: &Markers) {
        if markers.participants.is_empty() {
            self.0.remove(&key(markers));
        } else {
            self.0.insert(key(markers), markers.clone());
        }
    }
}

fn key(markers: &Markers) -> (ProducerId, i32) {
    (markers.producer.id(), markers.number)
}
