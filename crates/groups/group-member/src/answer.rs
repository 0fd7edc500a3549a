//! What the coordinator tells a member.

use std::time::Duration;

use crate::{Epoch, PartitionSet, Revision};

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
