//! The message for a transactional id and its latest transaction. The log stores it, and answers to operators contain it.

use highwater_types::{TimestampMs, TransactionNumber};
use prost::Message;

use super::{DecodeError, PartitionMessage, ProducerMessage, assigned_id};
use crate::transaction::LastEnd;
use crate::{Outcome, Phase, Status, Transaction};

/// A phase is encoded as its position in this list.
const PHASES: [Phase; 6] = [
    Phase::Empty,
    Phase::Ongoing,
    Phase::Prepare(Outcome::Commit),
    Phase::Prepare(Outcome::Abort),
    Phase::Complete(Outcome::Commit),
    Phase::Complete(Outcome::Abort),
];

#[derive(Message)]
pub(super) struct TransactionMessage {
    #[prost(string, tag = "1")]
    id: String,
    #[prost(message, required, tag = "2")]
    status: StatusMessage,
    #[prost(message, repeated, tag = "3")]
    participants: Vec<PartitionMessage>,
}

impl TransactionMessage {
    pub(super) fn new(transaction: &Transaction) -> Self {
        Self {
            id: transaction.id.clone(),
            status: StatusMessage::new(&transaction.status),
            participants: PartitionMessage::list(&transaction.participants),
        }
    }

    pub(super) fn read(self) -> Result<Transaction, DecodeError> {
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
