//! Stranded dead letters: records that no consumer may receive any more, but whose dead letters are not stored yet.
//!
//! A record is stranded if its dead letter has no route and must not be dropped, or if a return takes it above the
//! delivery limit. It stays unfinished, so its queue keeps and counts it.

use highwater_types::{LeaderEpoch, Offset};

use crate::ids::MemberId;

/// Has the form of a consumer's id, so that administrators see its beginning as the name of the client.
pub(super) const STRANDED_HOLDER: &str = "stranded-dead-letters-00000000-0000-0000-0000-000000000000";

/// Why a message was removed from its queue. The numbers are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Death {
    /// A consumer rejected it.
    Rejected = 1,
    /// The message exceeded its time to live.
    Expired = 2,
    /// The message exceeded the delivery limit.
    DeliveryLimit = 3,
    /// The queue exceeded its maximum length.
    MaxLength = 4,
}

impl Death {
    pub(super) const ALL: [Self; 4] = [Self::Rejected, Self::Expired, Self::DeliveryLimit, Self::MaxLength];

    /// Returns `None` for a number that this version does not know.
    pub fn of_number(number: u32) -> Option<Self> {
        Self::ALL.into_iter().find(|death| *death as u32 == number)
    }

    /// Returns RabbitMQ's name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Rejected => "rejected",
            Self::Expired => "expired",
            Self::DeliveryLimit => "delivery_limit",
            Self::MaxLength => "maxlen",
        }
    }
}

/// The next stranded records whose dead letters are to be tried.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Stranded {
    /// In ascending order. Empty once all have been tried.
    pub records: Vec<(Offset, Death)>,
    /// For their outcomes; see [`ShareDelivery::epoch`](super::ShareDelivery::epoch).
    pub epoch: Option<LeaderEpoch>,
    /// Number of all stranded records in the queue.
    pub total: usize,
}

/// Returns the id that holds a queue's stranded records, and is woken when there are new ones.
pub fn stranded_member() -> MemberId {
    MemberId::new(STRANDED_HOLDER).expect("a valid id")
}
