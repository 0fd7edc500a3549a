//! The replicated state of a shard's transactions, and the records that change it. A snapshot is a list of such records.

use std::collections::{BTreeMap, BTreeSet};

use prost::{Message, Oneof};

use crate::owed_markers::OwedMarkers;
use crate::staged_offsets::OffsetsEnd;
use crate::{Markers, OffsetKey, Participant, StagedOffset, StagedOffsets, Status, Transaction};

/// The transactions that a shard coordinates, and the offsets of any transaction that wait in it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct TransactionsState {
    /// Only an unfinished transaction has participants.
    pub(crate) ids: BTreeMap<String, (Status, BTreeSet<Participant>)>,
    pub(crate) offsets: StagedOffsets,
    pub(crate) owed: OwedMarkers,
    pub(crate) last_producer_id: i64,
}

/// The part of a log entry that concerns transactions. The groups' records have other field numbers, so an entry can simply be
/// both encodings, one after the other.
#[derive(Clone, PartialEq, Eq, Hash, Message)]
pub struct Records {
    #[prost(message, repeated, tag = "15")]
    pub(crate) records: Vec<Record>,
}

#[derive(Clone, PartialEq, Eq, Hash, Message)]
pub(crate) struct Record {
    #[prost(oneof = "Change", tags = "1, 2, 3, 4, 5, 6, 7, 8")]
    pub(crate) change: Option<Change>,
}

#[derive(Clone, PartialEq, Eq, Hash, Oneof)]
pub(crate) enum Change {
    #[prost(message, tag = "1")]
    Updated(Transaction),
    #[prost(string, tag = "2")]
    Expired(String),
    #[prost(int64, tag = "3")]
    LastProducerId(i64),
    #[prost(message, tag = "4")]
    OffsetStaged(StagedOffset),
    #[prost(message, tag = "5")]
    OffsetsEnded(OffsetsEnd),
    #[prost(message, tag = "6")]
    OffsetSuperseded(OffsetKey),
    /// Forgets the ends up to this time.
    #[prost(int64, tag = "7")]
    OffsetEndsExpired(i64),
    /// Replaces the participants that are owed this transaction's marker. Added in feature level 19.
    #[prost(message, tag = "8")]
    MarkersOwed(Markers),
}

impl TransactionsState {
    /// Applies the [`Records`] in a log entry or a snapshot.
    ///
    /// # Errors
    /// Returns the reason if they are damaged or from a newer version. The state is then unchanged.
    pub fn apply_encoded(&mut self, entry: &[u8]) -> Result<(), String> {
        let records = Records::decode(entry).map_err(|error| error.to_string())?.records;
        let changes: Option<Vec<_>> = records.into_iter().map(|record| record.change).collect();
        changes
            .ok_or("a record of transactions is from a newer version")?
            .iter()
            .for_each(|change| self.apply(change));
        Ok(())
    }

    /// Returns no bytes until the shard has seen a transaction.
    pub fn snapshot(&self) -> Vec<u8> {
        let ids = self.ids.keys().filter_map(|id| self.describe(id)).map(Change::Updated);
        let last_id = (self.last_producer_id > 0).then_some(Change::LastProducerId(self.last_producer_id));
        let owed = self.owed.all().cloned().map(Change::MarkersOwed);
        let changes = ids.chain(last_id).chain(owed).chain(self.offsets.changes());
        Records { records: changes.map(|change| Record { change: Some(change) }).collect() }.encode_to_vec()
    }

    pub(crate) fn describe(&self, id: &str) -> Option<Transaction> {
        let (status, participants) = self.ids.get(id)?;
        Some(Transaction {
            id: id.to_owned(),
            status: *status,
            participants: participants.iter().copied().collect(),
        })
    }

    pub(crate) fn apply(&mut self, change: &Change) {
        match change {
            Change::Updated(new) => {
                let (status, participants) = self.ids.entry(new.id.clone()).or_default();
                *status = new.status;
                participants.extend(&new.participants);
                if !status.phase().is_unfinished() {
                    participants.clear();
                }
                self.last_producer_id = self.last_producer_id.max(status.producer.id().0);
            }
            Change::Expired(id) => drop(self.ids.remove(id)),
            Change::LastProducerId(id) => self.last_producer_id = *id,
            Change::OffsetStaged(offset) => self.offsets.stage(offset),
            Change::OffsetsEnded(end) => self.offsets.end(*end),
            Change::OffsetSuperseded(key) => self.offsets.supersede(key),
            Change::OffsetEndsExpired(until_ms) => self.offsets.ends.retain(|_, end| end.at_ms > *until_ms),
            Change::MarkersOwed(markers) => self.owed.replace(markers),
        }
    }
}
