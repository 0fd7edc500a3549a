//! The coordinator's decisions, and its responses to members.

use std::time::Duration;

use crate::error::GroupsError;
use crate::ids::{Epoch, GroupName, MemberId, Revision};
use crate::partition_set::PartitionSet;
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

/// Response to a join or a heartbeat.
///
/// A member measures its timeouts from when it *sent* a request, so they expire before the coordinator
/// reassigns the member's partitions. A member loses all its partitions and has to rejoin when
/// - the session timeout has passed since it sent the last request that was answered, or
/// - the rebalance timeout has passed since it sent the request whose response revoked partitions, and no later
///   response has confirmed their release. It is not enough that the member has released the partitions,
///   because the coordinator's deadline runs until the coordinator has learned of the release.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberAnswer {
    /// Epoch to use in the member's next requests.
    pub epoch: Epoch,
    /// Revision to use in the member's next heartbeats. A response with a lower revision than an earlier
    /// response is stale.
    pub revision: Revision,
    /// All partitions assigned to the member, or `None` if the member already has this revision. The member
    /// releases the partitions that are no longer in this set, starts processing the new ones, and then reports
    /// which partitions it owns.
    pub assignment: Option<PartitionSet>,
    /// Whether the member still has to confirm the release of revoked partitions. The member may never have
    /// received some of these partitions, because the response that assigned them may have been lost.
    pub is_to_give_up: bool,
    /// Maximum time between two heartbeats.
    pub heartbeat_interval: Duration,
    /// Maximum time without a heartbeat before the member is removed from the group.
    pub session_timeout: Duration,
}
