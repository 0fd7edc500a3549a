//! The bytes of transactions in a shard's log, in its snapshots and between nodes. They are protobuf messages.
//!
//! Nodes of different versions form one cluster, so the number, type and meaning of a field never change. Bytes that
//! the model cannot represent are an error.

#[cfg(test)]
mod tests;

use highwater_types::{
    LeaderEpoch, Offset, PartitionId, PartitionIndex, ProducerEpoch, ProducerId, TimestampMs, TopicId,
    TransactionNumber,
};
use prost::{Message, Oneof};
use uuid::Uuid;

use crate::staged_offsets::OffsetsEnd;
use crate::state::Change;
use crate::transaction::LastEnd;
use crate::{
    Abort, Action, Call, Describe, End, Ended, Enlist, Init, List, Listing, Markers, OffsetKey, Outcome, Phase,
    Producer, Request, StagedOffset, Status, Transaction, TransactionFilter, TransactionKey,
};

/// A phase is encoded as its position in this list.
const PHASES: [Phase; 6] = [
    Phase::Empty,
    Phase::Ongoing,
    Phase::Prepare(Outcome::Commit),
    Phase::Prepare(Outcome::Abort),
    Phase::Complete(Outcome::Commit),
    Phase::Complete(Outcome::Abort),
];
/// Far above any id that a coordinator assigns. The next id is computed from the last one, and must not overflow.
const ASSIGNED_ID_MAX: i64 = 1 << 62;

/// Why bytes from a disk or from another node cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The bytes are not a protobuf message of the expected type.
    #[error(transparent)]
    Malformed(#[from] prost::DecodeError),
    /// A field has a value that no version writes.
    #[error("{value} is not a valid {field}")]
    OutOfRange {
        /// What the value stands for.
        field: &'static str,
        /// The value that was read.
        value: i64,
    },
    /// The answer to a [`Describe`] is empty.
    #[error("the answer has no transaction")]
    MissingTransaction,
    /// The feature level should have kept the record out of the log.
    #[error("a record of transactions is from a newer version")]
    UnknownRecord,
    /// The feature level should have prevented the call.
    #[error("transactional id '{id}': its coordinator runs an older version, which does not know this call")]
    UnknownAction {
        /// The transactional id of the call.
        id: String,
    },
}

/// What a coordinator returns for a [`Request`]. Each type of answer has its own fields of one message.
pub trait Answer: Sized + Send + 'static {
    /// Encodes the answer for the node that has asked.
    fn to_bytes(&self) -> Vec<u8>;

    /// Decodes the answer of another node.
    ///
    /// # Errors
    /// Returns an error if the bytes are not such an answer.
    fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError>;
}

impl<R: Request> Call<R> {
    /// Encodes the call for the coordinator's node.
    pub fn to_bytes(&self) -> Vec<u8> {
        let action = Some(ActionMessage::new(self.request.action()));
        CallMessage { shard: self.shard.0, id: self.id.clone(), action }.encode_to_vec()
    }
}

impl Call<Action> {
    /// Decodes the call of another node.
    ///
    /// # Errors
    /// Returns an error if the call is damaged or from a newer version.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        let CallMessage { shard, id, action } = CallMessage::decode(bytes)?;
        let Some(action) = action else { return Err(DecodeError::UnknownAction { id }) };
        Ok(Self { shard: PartitionIndex(shard), id, request: action.read()? })
    }
}

impl Markers {
    /// Encodes the markers for another node.
    pub fn to_bytes(&self) -> Vec<u8> {
        MarkersMessage::new(self).encode_to_vec()
    }

    /// Decodes the markers of another node.
    ///
    /// # Errors
    /// Returns an error if they are damaged.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        MarkersMessage::decode(bytes)?.read()
    }
}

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
struct TransactionMessage {
    #[prost(string, tag = "1")]
    id: String,
    #[prost(message, required, tag = "2")]
    status: StatusMessage,
    #[prost(message, repeated, tag = "3")]
    participants: Vec<PartitionMessage>,
}

impl TransactionMessage {
    fn new(transaction: &Transaction) -> Self {
        Self {
            id: transaction.id.clone(),
            status: StatusMessage::new(&transaction.status),
            participants: PartitionMessage::list(&transaction.participants),
        }
    }

    fn read(self) -> Result<Transaction, DecodeError> {
        let participants = PartitionMessage::read_list(self.participants);
        Ok(Transaction { id: self.id, status: self.status.read()?, participants })
    }
}

#[derive(Message)]
struct StatusMessage {
    #[prost(message, required, tag = "1")]
    producer: ProducerMessage,
    #[prost(uint32, tag = "2")]
    timeout_ms: u32,
    #[prost(int32, tag = "3")]
    phase: i32,
    #[prost(int32, tag = "4")]
    number: i32,
    #[prost(message, required, tag = "5")]
    writer: ProducerMessage,
    #[prost(int64, tag = "6")]
    began_at_ms: i64,
    #[prost(int64, tag = "7")]
    updated_at_ms: i64,
    #[prost(message, optional, tag = "8")]
    previous: Option<ProducerMessage>,
    #[prost(message, optional, tag = "9")]
    last_end: Option<LastEndMessage>,
}

impl StatusMessage {
    fn new(status: &Status) -> Self {
        let phase = PHASES.iter().position(|phase| *phase == status.phase).expect("the list has every phase");
        Self {
            producer: ProducerMessage::new(status.producer),
            timeout_ms: status.timeout_ms,
            phase: phase as i32,
            number: status.number.0,
            writer: ProducerMessage::new(status.writer),
            began_at_ms: status.began_at.0,
            updated_at_ms: status.updated_at.0,
            previous: status.previous.map(ProducerMessage::new),
            last_end: status.last_end.map(LastEndMessage::new),
        }
    }

    fn read(self) -> Result<Status, DecodeError> {
        assigned_id(self.producer.id)?;
        let phase = usize::try_from(self.phase).ok().and_then(|position| PHASES.get(position).copied());
        Ok(Status {
            producer: self.producer.read()?,
            timeout_ms: self.timeout_ms,
            phase: phase.ok_or(DecodeError::OutOfRange { field: "phase", value: self.phase.into() })?,
            number: TransactionNumber(self.number),
            writer: self.writer.read()?,
            began_at: TimestampMs(self.began_at_ms),
            updated_at: TimestampMs(self.updated_at_ms),
            previous: self.previous.map(ProducerMessage::read).transpose()?,
            last_end: self.last_end.map(LastEndMessage::read).transpose()?,
        })
    }
}

#[derive(Message)]
struct LastEndMessage {
    #[prost(message, required, tag = "1")]
    of: ProducerMessage,
    #[prost(message, required, tag = "2")]
    next: ProducerMessage,
    #[prost(bool, tag = "3")]
    is_commit: bool,
    #[prost(bool, tag = "4")]
    is_forced: bool,
}

impl LastEndMessage {
    fn new(end: LastEnd) -> Self {
        Self {
            of: ProducerMessage::new(end.of),
            next: ProducerMessage::new(end.next),
            is_commit: end.outcome == Outcome::Commit,
            is_forced: end.is_forced,
        }
    }

    fn read(self) -> Result<LastEnd, DecodeError> {
        let outcome = Outcome::from_commit_flag(self.is_commit);
        Ok(LastEnd { of: self.of.read()?, next: self.next.read()?, outcome, is_forced: self.is_forced })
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

#[derive(Message)]
struct MarkersMessage {
    #[prost(string, tag = "1")]
    id: String,
    #[prost(message, required, tag = "2")]
    producer: ProducerMessage,
    #[prost(int32, tag = "3")]
    number: i32,
    #[prost(bool, tag = "4")]
    is_commit: bool,
    #[prost(message, repeated, tag = "5")]
    participants: Vec<PartitionMessage>,
}

impl MarkersMessage {
    fn new(markers: &Markers) -> Self {
        Self {
            id: markers.id.clone(),
            producer: ProducerMessage::new(markers.producer),
            number: markers.number.0,
            is_commit: markers.outcome == Outcome::Commit,
            participants: PartitionMessage::list(&markers.participants),
        }
    }

    fn read(self) -> Result<Markers, DecodeError> {
        Ok(Markers {
            id: self.id,
            producer: self.producer.read()?,
            number: TransactionNumber(self.number),
            outcome: Outcome::from_commit_flag(self.is_commit),
            participants: PartitionMessage::read_list(self.participants),
        })
    }
}

#[derive(Message)]
struct CallMessage {
    #[prost(uint32, tag = "1")]
    shard: u32,
    #[prost(string, tag = "2")]
    id: String,
    #[prost(oneof = "ActionMessage", tags = "3, 4, 5, 6, 7, 8")]
    action: Option<ActionMessage>,
}

#[derive(Oneof)]
enum ActionMessage {
    #[prost(message, tag = "3")]
    Init(InitMessage),
    #[prost(message, tag = "4")]
    Enlist(EnlistMessage),
    #[prost(message, tag = "5")]
    End(EndMessage),
    #[prost(int32, tag = "6")]
    AbortNumber(i32),
    #[prost(message, tag = "7")]
    Describe(()),
    #[prost(bool, tag = "8")]
    ListOnlyUnfinished(bool),
}

#[derive(Message)]
struct InitMessage {
    #[prost(uint32, tag = "1")]
    timeout_ms: u32,
    #[prost(message, optional, tag = "2")]
    current: Option<ProducerMessage>,
}

#[derive(Message)]
struct EnlistMessage {
    #[prost(message, required, tag = "1")]
    producer: ProducerMessage,
    #[prost(message, repeated, tag = "2")]
    participants: Vec<PartitionMessage>,
    #[prost(bool, tag = "3")]
    only_verifies: bool,
}

#[derive(Message)]
struct EndMessage {
    #[prost(message, required, tag = "1")]
    producer: ProducerMessage,
    #[prost(bool, tag = "2")]
    is_commit: bool,
    #[prost(bool, tag = "3")]
    ends_epoch: bool,
    #[prost(bool, tag = "4")]
    awaits_markers: bool,
}

impl ActionMessage {
    fn new(action: Action) -> Self {
        match action {
            Action::Init(Init { timeout_ms, current }) => {
                Self::Init(InitMessage { timeout_ms, current: current.map(ProducerMessage::new) })
            }
            Action::Enlist(Enlist { producer, participants, only_verifies }) => Self::Enlist(EnlistMessage {
                producer: ProducerMessage::new(producer),
                participants: PartitionMessage::list(&participants),
                only_verifies,
            }),
            Action::End(End { producer, outcome, ends_epoch, awaits_markers }) => Self::End(EndMessage {
                producer: ProducerMessage::new(producer),
                is_commit: outcome == Outcome::Commit,
                ends_epoch,
                awaits_markers,
            }),
            Action::Abort(Abort { number }) => Self::AbortNumber(number.0),
            Action::Describe(Describe) => Self::Describe(()),
            Action::List(List { filter }) => Self::ListOnlyUnfinished(filter == TransactionFilter::Unfinished),
        }
    }

    fn read(self) -> Result<Action, DecodeError> {
        Ok(match self {
            Self::Init(InitMessage { timeout_ms, current }) => {
                Action::Init(Init { timeout_ms, current: current.map(ProducerMessage::read).transpose()? })
            }
            Self::Enlist(EnlistMessage { producer, participants, only_verifies }) => Action::Enlist(Enlist {
                producer: producer.read()?,
                participants: PartitionMessage::read_list(participants),
                only_verifies,
            }),
            Self::End(EndMessage { producer, is_commit, ends_epoch, awaits_markers }) => Action::End(End {
                producer: producer.read()?,
                outcome: Outcome::from_commit_flag(is_commit),
                ends_epoch,
                awaits_markers,
            }),
            Self::AbortNumber(number) => Action::Abort(Abort { number: TransactionNumber(number) }),
            Self::Describe(()) => Action::Describe(Describe),
            Self::ListOnlyUnfinished(true) => Action::List(List { filter: TransactionFilter::Unfinished }),
            Self::ListOnlyUnfinished(false) => Action::List(List { filter: TransactionFilter::All }),
        })
    }
}

#[derive(Message)]
struct AnswerMessage {
    #[prost(message, required, tag = "1")]
    producer: ProducerMessage,
    #[prost(int32, tag = "2")]
    number: i32,
    #[prost(message, repeated, tag = "3")]
    transactions: Vec<TransactionMessage>,
    #[prost(bool, tag = "4")]
    is_connection_stale: bool,
    #[prost(message, repeated, tag = "5")]
    owed: Vec<MarkersMessage>,
}

impl Answer for () {
    fn to_bytes(&self) -> Vec<u8> {
        AnswerMessage::default().encode_to_vec()
    }

    fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        AnswerMessage::decode(bytes)?;
        Ok(())
    }
}

impl Answer for Producer {
    fn to_bytes(&self) -> Vec<u8> {
        AnswerMessage { producer: ProducerMessage::new(*self), ..Default::default() }.encode_to_vec()
    }

    fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        AnswerMessage::decode(bytes)?.producer.read()
    }
}

impl Answer for TransactionNumber {
    fn to_bytes(&self) -> Vec<u8> {
        AnswerMessage { number: self.0, ..Default::default() }.encode_to_vec()
    }

    fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        Ok(Self(AnswerMessage::decode(bytes)?.number))
    }
}

impl Answer for Ended {
    fn to_bytes(&self) -> Vec<u8> {
        match self {
            Self::Next(producer) => producer.to_bytes(),
            Self::StaleConnection => {
                AnswerMessage { is_connection_stale: true, ..Default::default() }.encode_to_vec()
            }
        }
    }

    fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        let answer = AnswerMessage::decode(bytes)?;
        if answer.is_connection_stale {
            Ok(Self::StaleConnection)
        } else {
            answer.producer.read().map(Self::Next)
        }
    }
}

impl Answer for Transaction {
    fn to_bytes(&self) -> Vec<u8> {
        AnswerMessage { transactions: vec![TransactionMessage::new(self)], ..Default::default() }
            .encode_to_vec()
    }

    fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        AnswerMessage::decode(bytes)?.transactions.pop().ok_or(DecodeError::MissingTransaction)?.read()
    }
}

impl Answer for Listing {
    fn to_bytes(&self) -> Vec<u8> {
        let transactions = self.transactions.iter().map(TransactionMessage::new).collect();
        let owed = self.owed.iter().map(MarkersMessage::new).collect();
        AnswerMessage { transactions, owed, ..Default::default() }.encode_to_vec()
    }

    fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        let AnswerMessage { transactions, owed, .. } = AnswerMessage::decode(bytes)?;
        Ok(Self {
            transactions: transactions.into_iter().map(TransactionMessage::read).collect::<Result<_, _>>()?,
            owed: owed.into_iter().map(MarkersMessage::read).collect::<Result<_, _>>()?,
        })
    }
}

#[derive(Message)]
struct ProducerMessage {
    #[prost(sfixed64, tag = "1")]
    id: i64,
    #[prost(int32, tag = "2")]
    epoch: i32,
}

impl ProducerMessage {
    fn new(producer: Producer) -> Self {
        Self { id: producer.id().0, epoch: producer.epoch().0.into() }
    }

    fn read(self) -> Result<Producer, DecodeError> {
        let out_of_range = DecodeError::OutOfRange { field: "producer epoch", value: self.epoch.into() };
        let epoch = i16::try_from(self.epoch).map_err(|_| out_of_range)?;
        Ok(Producer::new(ProducerId(self.id), ProducerEpoch(epoch)))
    }
}

#[derive(Message)]
struct PartitionMessage {
    #[prost(fixed64, tag = "1")]
    topic_high: u64,
    #[prost(fixed64, tag = "2")]
    topic_low: u64,
    #[prost(uint32, tag = "3")]
    index: u32,
}

impl PartitionMessage {
    fn new(partition: PartitionId) -> Self {
        let (topic_high, topic_low) = partition.topic.0.as_u64_pair();
        Self { topic_high, topic_low, index: partition.index.0 }
    }

    fn read(self) -> PartitionId {
        let topic = TopicId(Uuid::from_u64_pair(self.topic_high, self.topic_low));
        PartitionId { topic, index: PartitionIndex(self.index) }
    }

    fn list(partitions: &[PartitionId]) -> Vec<Self> {
        partitions.iter().copied().map(Self::new).collect()
    }

    fn read_list(messages: Vec<Self>) -> Vec<PartitionId> {
        messages.into_iter().map(Self::read).collect()
    }
}

fn transaction_key(producer_id: i64, number: i32) -> TransactionKey {
    TransactionKey { producer: ProducerId(producer_id), number: TransactionNumber(number) }
}

/// Checks an id that a coordinator has assigned. An id from a client may have any value.
fn assigned_id(id: i64) -> Result<ProducerId, DecodeError> {
    if (0..=ASSIGNED_ID_MAX).contains(&id) {
        Ok(ProducerId(id))
    } else {
        Err(DecodeError::OutOfRange { field: "producer id", value: id })
    }
}
