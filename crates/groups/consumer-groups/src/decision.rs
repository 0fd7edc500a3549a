//! The coordinator's decisions, and its responses to members.

pub use highwater_group_member::MemberAnswer;

use crate::error::GroupsError;
use crate::ids::{GroupName, MemberId};
use crate::record::GroupRecord;

/// The coordinator's decision on a request.
///
/// The records are logged **together, in order, as one entry**, after the records of all earlier decisions. The
/// response is sent once this entry is durable on a majority, so that clients never observe changes that could
/// still be lost. A decision without records might depend on earlier entries, so its response waits until all
/// earlier entries are durable. A wake-up contains no data and can be sent as soon as the entry has a position
/// in the log.
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use]
pub struct Decision<T> {
    /// The records to log. The coordinator has already applied them to its own state.
    pub records: Vec<GroupRecord>,
    /// Response to the request. A rejected request produces no records.
    pub answer: Result<T, GroupsError>,
    /// Members to wake, without duplicates.
    pub wakes: Vec<Wake>,
}

impl<T> Decision<T> {
    /// Creates a decision that changes no group.
    pub fn without_records(answer: Result<T, GroupsError>) -> Self {
        Self { records: Vec::new(), answer, wakes: Vec::new() }
    }
}

/// A signal that the coordinator has an update for a member. If the member has a pending request, the
/// coordinator can now answer it. Otherwise, the member gets the update in its next heartbeat response.
/// Wake-ups only speed up rebalances: a lost wake-up does no harm.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Wake {
    /// Group name.
    pub group: GroupName,
    /// Member id.
    pub member: MemberId,
}
