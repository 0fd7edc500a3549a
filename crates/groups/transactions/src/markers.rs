//! What a coordinator sends to the participants of a transaction once its outcome is durable.

use highwater_types::{Marker, PartitionId, TransactionNumber};

use crate::{Outcome, Producer, TransactionKey};

/// The outcome of a transaction, and the participants that have not confirmed it.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Markers {
    /// The transactional id.
    pub id: String,
    /// Has the epoch after that of the records if the epoch ends with the transaction.
    pub(crate) producer: Producer,
    pub(crate) number: TransactionNumber,
    pub(crate) outcome: Outcome,
    /// The participants that still need the marker, in no particular order.
    pub participants: Vec<PartitionId>,
}

impl Markers {
    /// Returns what each participant gets.
    pub fn marker(&self) -> Marker {
        Marker {
            producer: self.producer.id(),
            epoch: self.producer.epoch(),
            number: self.number,
            is_commit: self.outcome == Outcome::Commit,
        }
    }

    /// Returns the transaction that these markers end.
    pub fn transaction(&self) -> TransactionKey {
        TransactionKey { producer: self.producer.id(), number: self.number }
    }

    /// Returns the same outcome for some of the participants.
    #[must_use]
    pub fn only_for(&self, participants: Vec<PartitionId>) -> Self {
        Self { id: self.id.clone(), participants, ..*self }
    }
}
