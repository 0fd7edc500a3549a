//! The messages to and from a coordinator. Each may be lost, late or repeated.

use highwater_types::{Marker, ProducerId, TransactionNumber};
use prost::{Message, Oneof};

use crate::{Participant, Producer, Transaction};

/// A request to the coordinator of a shard.
#[derive(Clone, PartialEq, Eq, Hash, Message)]
pub struct Call {
    /// Index of the shard that `id` belongs to.
    #[prost(uint32, tag = "1")]
    pub shard: u32,
    /// The transactional id. Empty for [`Action::List`].
    #[prost(string, tag = "2")]
    pub id: String,
    /// `None` if a newer version has sent it.
    #[prost(oneof = "Action", tags = "3, 4, 5, 6, 7, 8")]
    pub action: Option<Action>,
}

/// What a [`Call`] asks for.
#[derive(Clone, PartialEq, Eq, Hash, Oneof)]
pub enum Action {
    /// Answers with a producer.
    #[prost(message, tag = "3")]
    Init(Init),
    /// Answers with a number.
    #[prost(message, tag = "4")]
    Enlist(Enlist),
    /// Answers with the producer for the next transaction.
    #[prost(message, tag = "5")]
    End(End),
    /// Aborts the transaction with this number as its timeout would.
    #[prost(int32, tag = "6")]
    Abort(i32),
    /// Answers with one transaction.
    #[prost(message, tag = "7")]
    Describe(()),
    /// Answers with the shard's transactions, without their participants. If true, only with the unfinished ones,
    /// and with the owed markers.
    #[prost(bool, tag = "8")]
    List(bool),
}

/// Fences the earlier producers of a transactional id, and aborts their transaction.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Message)]
pub struct Init {
    /// For each of the producer's transactions.
    #[prost(uint32, tag = "1")]
    pub timeout_ms: u32,
    /// Set by a producer that wants a new epoch, but must not fence its successor (KIP-360).
    #[prost(message, optional, tag = "2")]
    pub current: Option<Producer>,
}

/// Adds participants to a transaction, and begins one if none is open.
#[derive(Clone, PartialEq, Eq, Hash, Message)]
pub struct Enlist {
    /// As in the batches.
    #[prost(message, required, tag = "1")]
    pub producer: Producer,
    /// May repeat earlier ones.
    #[prost(message, repeated, tag = "2")]
    pub participants: Vec<Participant>,
    /// Only checks that they were added. Older clients keep their epoch, so their late batch must not begin a transaction.
    #[prost(bool, tag = "3")]
    pub only_verifies: bool,
}

/// Commits or aborts.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Message)]
pub struct End {
    /// As in the batches.
    #[prost(message, required, tag = "1")]
    pub producer: Producer,
    /// False for an abort.
    #[prost(bool, tag = "2")]
    pub is_commit: bool,
    /// Whether the next transaction has another epoch, as in version 2 of KIP-890.
    #[prost(bool, tag = "3")]
    pub ends_epoch: bool,
    /// Asks the caller of the coordinator to wait briefly for the markers, so that the producer can read what it has written.
    #[prost(bool, tag = "4")]
    pub awaits_markers: bool,
}

/// The result of a [`Call`]. Each [`Action`] says which field it sets.
#[derive(Clone, PartialEq, Eq, Hash, Message)]
pub struct Answer {
    /// What the producer uses from now on.
    #[prost(message, required, tag = "1")]
    pub producer: Producer,
    /// The [`TransactionNumber`] of the open transaction.
    #[prost(int32, tag = "2")]
    pub number: i32,
    /// Ordered by id.
    #[prost(message, repeated, tag = "3")]
    pub transactions: Vec<Transaction>,
    /// An [`End`] had no effect, because it may be meant for an earlier transaction (T3). Close its connection.
    #[prost(bool, tag = "4")]
    pub is_connection_stale: bool,
    /// The markers that complete transactions owe to topics that were deleted (T7).
    #[prost(message, repeated, tag = "5")]
    pub owed: Vec<Markers>,
}

impl Answer {
    /// Returns the producer's marker that a participant has missed while its topic was deleted.
    pub fn owed_to(&self, participant: Participant, producer: ProducerId) -> Option<Marker> {
        let is_meant =
            |owed: &&Markers| owed.producer.id() == producer && owed.participants.contains(&participant);
        self.owed.iter().find(is_meant).map(Markers::marker)
    }
}

/// The outcome of a transaction, and the participants that have not confirmed it.
#[derive(Clone, PartialEq, Eq, Hash, Message)]
pub struct Markers {
    /// The transactional id.
    #[prost(string, tag = "1")]
    pub id: String,
    #[prost(message, required, tag = "2")]
    pub(crate) producer: Producer,
    #[prost(int32, tag = "3")]
    pub(crate) number: i32,
    #[prost(bool, tag = "4")]
    pub(crate) is_commit: bool,
    /// In no particular order.
    #[prost(message, repeated, tag = "5")]
    pub participants: Vec<Participant>,
}

impl Markers {
    /// Returns what each participant gets.
    pub fn marker(&self) -> Marker {
        let (producer, epoch) = (self.producer.id(), self.producer.epoch());
        Marker { producer, epoch, number: TransactionNumber(self.number), is_commit: self.is_commit }
    }

    /// Returns the same outcome for some of the participants.
    #[must_use]
    pub fn only_for(&self, participants: Vec<Participant>) -> Self {
        Self { id: self.id.clone(), participants, ..*self }
    }
}
