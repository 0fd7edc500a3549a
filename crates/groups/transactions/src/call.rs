//! The requests to a coordinator, each with its own type of answer. Any of them may be lost, late or repeated.

use highwater_types::{Marker, PartitionId, PartitionIndex, ProducerId, TimestampMs, TransactionNumber};

use crate::{Answer, Context, Coordinator, Markers, Outcome, Producer, Transaction, TransactionError};

/// A request, addressed to the coordinator of a transactional id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Call<R> {
    /// The shard that `id` belongs to.
    pub shard: PartitionIndex,
    /// The transactional id. Empty for a [`List`], which concerns the whole shard.
    pub id: String,
    /// A [`Request`], or an [`Action`] if the call was decoded.
    pub request: R,
}

/// Something that a coordinator can be asked.
pub trait Request: Clone + Send + Sync + 'static {
    /// What the coordinator returns unless it refuses.
    type Answer: Answer;

    /// Returns the request in the form that is sent to another node.
    fn action(&self) -> Action;

    /// Implements [`Coordinator::decide`] for this request.
    fn decide(&self, coordinator: &mut Coordinator, context: Context<'_>) -> Verdict<Self::Answer>;
}

type Verdict<T> = Result<T, TransactionError>;

/// Any [`Request`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "each variant is named after the request that it holds")]
pub enum Action {
    Init(Init),
    Enlist(Enlist),
    End(End),
    Abort(Abort),
    Describe(Describe),
    List(List),
}

/// Fences the earlier producers of a transactional id, and aborts their transaction. Returns the new producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Init {
    /// The time that each of the producer's transactions may take.
    pub timeout_ms: u32,
    /// Set by a producer that wants a new epoch, but must not fence its successor (KIP-360).
    pub current: Option<Producer>,
}

/// Adds participants to a transaction, and begins one if none is open. Returns the number of the transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Enlist {
    /// The producer in the transaction's batches.
    pub producer: Producer,
    /// The partitions that need the marker. For offsets, this is the shard of their group. Repeats are harmless.
    pub participants: Vec<PartitionId>,
    /// Only checks that they were added. An older client keeps its epoch, so its late batch must not begin a
    /// transaction.
    pub only_verifies: bool,
}

/// Commits or aborts the producer's open transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct End {
    /// The producer in the transaction's batches.
    pub producer: Producer,
    /// What the producer asks for.
    pub outcome: Outcome,
    /// Whether the next transaction has another epoch, as in version 2 of KIP-890.
    pub ends_epoch: bool,
    /// Asks the coordinator's node to wait briefly for the markers, so that the producer can read what it has written.
    pub awaits_markers: bool,
}

/// The answer to an [`End`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ended {
    /// The transaction has the outcome that was asked for. The next one uses this producer.
    Next(Producer),
    /// The request had no effect, because it may be meant for an earlier transaction (T3). Close its connection.
    StaleConnection,
}

/// Aborts a transaction for an operator, as its timeout would.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Abort {
    /// Keeps a late request from aborting the next transaction.
    pub number: TransactionNumber,
}

/// Returns the id's latest transaction with its participants.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Describe;

/// Lists the transactions of the shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct List {
    /// Which ids are listed.
    pub filter: TransactionFilter,
}

/// Which transactional ids a list has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransactionFilter {
    /// Every id that has not expired.
    All,
    /// The ids whose transaction may hold readers back.
    Unfinished,
    /// The ids that [may have aborted](crate::Status::may_have_aborted_since) at or after this time. A released version
    /// lists all ids instead.
    AbortedSince(TimestampMs),
}

/// The answer to a [`List`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listing {
    /// The transactions are ordered by id. Their participants are left out, because they may be many.
    pub transactions: Vec<Transaction>,
    /// The markers that complete transactions owe to deleted topics (T7). Only for [`TransactionFilter::Unfinished`].
    pub owed: Vec<Markers>,
}

impl Listing {
    /// Returns the producer's marker that a participant has missed while its topic was deleted.
    pub fn owed_to(&self, participant: PartitionId, producer: ProducerId) -> Option<Marker> {
        let mut of_producer = self.owed.iter().filter(|owed| owed.producer.id() == producer);
        of_producer.find(|owed| owed.participants.contains(&participant)).map(Markers::marker)
    }
}

impl Request for Init {
    type Answer = Producer;

    fn action(&self) -> Action {
        Action::Init(*self)
    }

    fn decide(&self, coordinator: &mut Coordinator, context: Context<'_>) -> Verdict<Producer> {
        coordinator.init(context, *self)
    }
}

impl Request for Enlist {
    type Answer = TransactionNumber;

    fn action(&self) -> Action {
        Action::Enlist(self.clone())
    }

    fn decide(&self, coordinator: &mut Coordinator, context: Context<'_>) -> Verdict<TransactionNumber> {
        coordinator.enlist(context, self)
    }
}

impl Request for End {
    type Answer = Ended;

    fn action(&self) -> Action {
        Action::End(*self)
    }

    fn decide(&self, coordinator: &mut Coordinator, context: Context<'_>) -> Verdict<Ended> {
        coordinator.end(context, *self)
    }
}

impl Request for Abort {
    type Answer = ();

    fn action(&self) -> Action {
        Action::Abort(*self)
    }

    fn decide(&self, coordinator: &mut Coordinator, context: Context<'_>) -> Verdict<()> {
        coordinator.abort(context, self.number)
    }
}

impl Request for Describe {
    type Answer = Transaction;

    fn action(&self) -> Action {
        Action::Describe(*self)
    }

    fn decide(&self, coordinator: &mut Coordinator, context: Context<'_>) -> Verdict<Transaction> {
        coordinator.describe(context.id)
    }
}

impl Request for List {
    type Answer = Listing;

    fn action(&self) -> Action {
        Action::List(*self)
    }

    fn decide(&self, coordinator: &mut Coordinator, _: Context<'_>) -> Verdict<Listing> {
        Ok(coordinator.list(self.filter))
    }
}
