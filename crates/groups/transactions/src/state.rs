//! The replicated state of a shard's transactions, and the changes that its log records. A snapshot is a list of such
//! changes.

use std::collections::{BTreeMap, BTreeSet};

use highwater_types::{PartitionId, ProducerId, TimestampMs};

use crate::owed_markers::OwedMarkers;
use crate::staged_offsets::OffsetsEnd;
use crate::{DecodeError, Markers, OffsetKey, StagedOffset, StagedOffsets, Status, Transaction, wire};

/// The transactions that a shard coordinates, and the offsets of any transaction that wait in it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct TransactionsState {
    pub(crate) ids: BTreeMap<String, IdState>,
    pub(crate) offsets: StagedOffsets,
    pub(crate) owed: OwedMarkers,
    /// Outlives its transactional id, so that no producer id is assigned twice.
    pub(crate) last_producer_id: Option<ProducerId>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct IdState {
    pub(crate) status: Status,
    /// Empty unless the transaction is unfinished.
    pub(crate) participants: BTreeSet<PartitionId>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Change {
    /// Replaces the id's status, and adds to its participants.
    Updated(Transaction),
    Expired {
        id: String,
    },
    /// Occurs only in snapshots.
    LastProducerId(ProducerId),
    OffsetStaged(StagedOffset),
    OffsetsEnded(OffsetsEnd),
    OffsetSuperseded(OffsetKey),
    /// Forgets the ends up to this time, inclusive.
    OffsetEndsExpired {
        until: TimestampMs,
    },
    /// Replaces the participants that are owed this transaction's marker. Needs feature level 19.
    MarkersOwed(Markers),
}

impl TransactionsState {
    /// Applies the records of transactions in a log entry or a snapshot.
    ///
    /// # Errors
    /// Returns an error if they are damaged or from a newer version. The state is then unchanged.
    pub fn apply_encoded(&mut self, entry: &[u8]) -> Result<(), DecodeError> {
        for change in wire::decode_changes(entry)? {
            self.apply(change);
        }
        Ok(())
    }

    /// Returns no bytes until the shard has seen a transaction.
    pub fn snapshot(&self) -> Vec<u8> {
        let ids = self.ids.keys().filter_map(|id| self.describe(id)).map(Change::Updated);
        let last_id = self.last_producer_id.map(Change::LastProducerId);
        let owed = self.owed.all().cloned().map(Change::MarkersOwed);
        let mut bytes = Vec::new();
        for change in ids.chain(last_id).chain(owed).chain(self.offsets.changes()) {
            wire::append_change(&mut bytes, &change);
        }
        bytes
    }

    pub(crate) fn describe(&self, id: &str) -> Option<Transaction> {
        let IdState { status, participants } = self.ids.get(id)?;
        Some(Transaction {
            id: id.to_owned(),
            status: *status,
            participants: participants.iter().copied().collect(),
        })
    }

    pub(crate) fn apply(&mut self, change: Change) {
        match change {
            Change::Updated(transaction) => self.update(transaction),
            Change::Expired { id } => drop(self.ids.remove(&id)),
            Change::LastProducerId(id) => self.last_producer_id = Some(id),
            Change::OffsetStaged(offset) => self.offsets.stage(offset),
            Change::OffsetsEnded(end) => self.offsets.end(end),
            Change::OffsetSuperseded(key) => self.offsets.supersede(&key),
            Change::OffsetEndsExpired { until } => self.offsets.forget_ends(until),
            Change::MarkersOwed(markers) => self.owed.replace(markers),
        }
    }

    fn update(&mut self, Transaction { id, status, participants }: Transaction) {
        let known = self.ids.entry(id).or_insert(IdState { status, participants: BTreeSet::new() });
        known.status = status;
        if status.phase.is_unfinished() {
            known.participants.extend(participants);
        } else {
            known.participants.clear();
        }
        self.last_producer_id = self.last_producer_id.max(Some(status.producer.id()));
    }
}
