//! The records of transactions in a shard's log and in its snapshots. Each one encodes a [`Change`].

use highwater_types::{LeaderEpoch, Offset, ProducerId, TimestampMs, TransactionNumber};
use prost::{Message, Oneof};

use super::transaction::TransactionMessage;
use super::{DecodeError, MarkersMessage, PartitionMessage, assigned_id};
use crate::staged_offsets::OffsetsEnd;
use crate::state::Change;
use crate::{OffsetKey, Outcome, StagedOffset, TransactionKey};

/// Adds a record to a log entry or a snapshot. Protobuf joins the lists of messages that follow each other.
pub(crate) fn append_change(bytes: &mut Vec<u8>, change: &Change) {
    let records = vec![RecordMessage { change: Some(ChangeMessage::new(change)) }];
    RecordsMessage { records }.encode(bytes).expect("a vector grows as needed");
}

pub(crate) fn decode_changes(bytes: &[u8]) -> Result<Vec<Change>, DecodeError> {
    let records = RecordsMessage::decode(bytes)?.records;
    records.into_iter().map(|record| record.change.ok_or(DecodeError::UnknownRecord)?.read()).collect()
}

/// The part of a log entry that concerns transactions. The groups' records have other field numbers, so an entry is
/// simply both encodings, one after the other.
#[derive(Message)]
struct RecordsMessage {
    #[prost(message, repeated, tag = "15")]
    records: Vec<RecordMessage>,
}

#[derive(Message)]
struct RecordMessage {
    #[prost(oneof = "ChangeMessage", tags = "1, 2, 3, 4, 5, 6, 7, 8")]
    change: Option<ChangeMessage>,
}

#[derive(Oneof)]
enum ChangeMessage {
    #[prost(message, tag = "1")]
    Updated(TransactionMessage),
    #[prost(string, tag = "2")]
    Expired(String),
    #[prost(int64, tag = "3")]
    LastProducerId(i64),
    #[prost(message, tag = "4")]
    OffsetStaged(StagedOffsetMessage),
    #[prost(message, tag = "5")]
    OffsetsEnded(OffsetsEndMessage),
    #[prost(message, tag = "6")]
    OffsetSuperseded(OffsetKeyMessage),
    #[prost(int64, tag = "7")]
    OffsetEndsExpired(i64),
    #[prost(message, tag = "8")]
    MarkersOwed(MarkersMessage),
}

impl ChangeMessage {
    fn new(change: &Change) -> Self {
        match change {
            Change::Updated(transaction) => Self::Updated(TransactionMessage::new(transaction)),
            Change::Expired { id } => Self::Expired(id.clone()),
            Change::LastProducerId(id) => Self::LastProducerId(id.0),
            Change::OffsetStaged(offset) => Self::OffsetStaged(StagedOffsetMessage::new(offset)),
            Change::OffsetsEnded(end) => Self::OffsetsEnded(OffsetsEndMessage::new(*end)),
            Change::OffsetSuperseded(key) => Self::OffsetSuperseded(OffsetKeyMessage::new(key)),
            Change::OffsetEndsExpired { until } => Self::OffsetEndsExpired(until.0),
            Change::MarkersOwed(markers) => Self::MarkersOwed(MarkersMessage::new(markers)),
        }
    }

    fn read(self) -> Result<Change, DecodeError> {
        Ok(match self {
            Self::Updated(transaction) => Change::Updated(transaction.read()?),
            Self::Expired(id) => Change::Expired { id },
            Self::LastProducerId(id) => Change::LastProducerId(assigned_id(id)?),
            Self::OffsetStaged(offset) => Change::OffsetStaged(offset.read()),
            Self::OffsetsEnded(end) => Change::OffsetsEnded(end.read()),
            Self::OffsetSuperseded(key) => Change::OffsetSuperseded(key.read()),
            Self::OffsetEndsExpired(until_ms) => Change::OffsetEndsExpired { until: TimestampMs(until_ms) },
            Self::MarkersOwed(markers) => Change::MarkersOwed(markers.read()?),
        })
    }
}

#[derive(Message)]
struct StagedOffsetMessage {
    #[prost(sfixed64, tag = "1")]
    producer_id: i64,
    #[prost(int32, tag = "2")]
    number: i32,
    #[prost(message, required, tag = "3")]
    key: OffsetKeyMessage,
    #[prost(int64, tag = "4")]
    offset: i64,
    #[prost(int32, optional, tag = "5")]
    leader_epoch: Option<i32>,
    #[prost(string, tag = "6")]
    metadata: String,
    #[prost(bool, tag = "7")]
    may_rewind: bool,
}

impl StagedOffsetMessage {
    fn new(staged: &StagedOffset) -> Self {
        Self {
            producer_id: staged.transaction.producer.0,
            number: staged.transaction.number.0,
            key: OffsetKeyMessage::new(&staged.key),
            offset: staged.offset.0,
            leader_epoch: staged.leader_epoch.map(|epoch| epoch.0),
            metadata: staged.metadata.clone(),
            may_rewind: staged.may_rewind,
        }
    }

    fn read(self) -> StagedOffset {
        StagedOffset {
            transaction: transaction_key(self.producer_id, self.number),
            key: self.key.read(),
            offset: Offset(self.offset),
            leader_epoch: self.leader_epoch.map(LeaderEpoch),
            metadata: self.metadata,
            may_rewind: self.may_rewind,
        }
    }
}

#[derive(Message)]
struct OffsetKeyMessage {
    #[prost(string, tag = "1")]
    group: String,
    #[prost(message, required, tag = "2")]
    partition: PartitionMessage,
}

impl OffsetKeyMessage {
    fn new(key: &OffsetKey) -> Self {
        Self { group: key.group.clone(), partition: PartitionMessage::new(key.partition) }
    }

    fn read(self) -> OffsetKey {
        OffsetKey { group: self.group, partition: self.partition.read() }
    }
}

#[derive(Message)]
struct OffsetsEndMessage {
    #[prost(sfixed64, tag = "1")]
    producer_id: i64,
    #[prost(int32, tag = "2")]
    number: i32,
    #[prost(bool, tag = "3")]
    is_commit: bool,
    #[prost(int64, tag = "4")]
    at_ms: i64,
}

impl OffsetsEndMessage {
    fn new(end: OffsetsEnd) -> Self {
        Self {
            producer_id: end.transaction.producer.0,
            number: end.transaction.number.0,
            is_commit: end.outcome == Outcome::Commit,
            at_ms: end.at.0,
        }
    }

    fn read(self) -> OffsetsEnd {
        OffsetsEnd {
            transaction: transaction_key(self.producer_id, self.number),
            outcome: Outcome::from_commit_flag(self.is_commit),
            at: TimestampMs(self.at_ms),
        }
    }
}

fn transaction_key(producer_id: i64, number: i32) -> TransactionKey {
    TransactionKey { producer: ProducerId(producer_id), number: TransactionNumber(number) }
}
