//! Moves a member one step toward its target assignment (KIP-848) by revoking and assigning partitions.
//!
//! Everything rests on one rule: **a partition is assigned to a member only when no other member can own it.**
//! Once a partition has been assigned to a member, the member might own it until one of three events: the
//! member leaves, its session expires, or it reports *after learning of the revocation* that it no longer owns
//! the partition. The revision in a heartbeat shows which changes the member has learned of. A heartbeat that
//! was sent before the latest change proves nothing about this change, however late it arrives.
//!
//! Revocation rounds do not overlap: while a member is releasing partitions, it neither gains nor loses others.
//! The rebalance timeout therefore applies to each round separately.

use std::collections::BTreeMap;

use highwater_group_member::PartitionSet;
use highwater_types::{PartitionId, mutant};

use crate::current_assignment::{CurrentAssignment, MemberState};
use crate::group::{Group, Member};
use crate::ids::{Epoch, MemberId, Revision};

/// Fields of a heartbeat that affect the member's assignment.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Report<'a> {
    /// Epoch sent by the member.
    pub(crate) epoch: Epoch,
    /// Latest revision that the member has received.
    pub(crate) seen: Revision,
    /// Partitions owned by the member. `None` if the heartbeat does not contain them.
    pub(crate) owned: Option<&'a PartitionSet>,
    /// See [`HeartbeatRequest::reports_late`](crate::HeartbeatRequest::reports_late).
    pub(crate) reports_late: bool,
}

impl Report<'_> {
    /// Returns true if the report allows the coordinator to revoke this partition. `revision` is the current
    /// revision of the member's assignment. If the member reports its partitions late, it must first confirm
    /// that it has received this revision and owns the partition.
    fn confirms(&self, partition: PartitionId, revision: Revision) -> bool {
        let reports = self.owned.is_some_and(|owned| owned.contains(partition));
        !self.reports_late || (self.seen == revision && reports)
    }
}

/// Computes the member's next assignment state. `report` comes from the member's heartbeat, or is `None` if
/// this step follows a change to the group.
pub(crate) fn step(
    group: &Group,
    member: &Member,
    from: &CurrentAssignment,
    report: Option<Report<'_>>,
) -> CurrentAssignment {
    let mut next = from.clone();
    if let Some(report) = report {
        next.stated_epoch = next.stated_epoch.max(report.epoch);
        confirm_revoked(&mut next, report);
    }
    if next.revoking.is_empty() {
        revoke_excess(&mut next, group, &member.target, report);
    }
    let has_excess = next.held.keys().any(|partition| !member.target.contains(*partition));
    if next.revoking.is_empty() && !has_excess {
        let id = &member.description.member;
        let lacks_some = assign_free(&mut next, group, id, &member.target);
        next.state = match lacks_some || group.assignment_epoch() < next.epoch {
            true => MemberState::Unreleased,
            false => MemberState::Stable,
        };
    } else {
        next.state = MemberState::Unrevoked;
    }
    if next.held != from.held {
        next.revision = next.revision.next();
    }
    next
}

/// Frees revoked partitions that the member reports as released. Ignores a report that the member sent before
/// it learned of the latest revocation.
fn confirm_revoked(next: &mut CurrentAssignment, report: Report<'_>) {
    if let Some(owned) = report.owned.filter(|_| report.seen == next.revision) {
        next.revoking.retain(|partition, _| owned.contains(*partition));
    }
}

/// Revokes the partitions outside the member's target. Does not revoke partitions that the member might be
/// about to start processing, unless their topic has no subscribers. No other member gets the partitions of
/// such a topic, so revoking them is safe.
fn revoke_excess(
    next: &mut CurrentAssignment,
    group: &Group,
    target: &PartitionSet,
    report: Option<Report<'_>>,
) {
    let revision = next.revision;
    let is_revocable = |partition: PartitionId| {
        report.is_none_or(|report| report.confirms(partition, revision)) || !group.reads(partition.topic)
    };
    let (held, excess): (BTreeMap<_, _>, BTreeMap<_, _>) = std::mem::take(&mut next.held)
        .into_iter()
        .partition(|(partition, _)| target.contains(*partition) || !is_revocable(*partition));
    next.held = held;
    next.revoking = if mutant!(GiveBeforeRevoke) { BTreeMap::new() } else { excess };
}

/// Advances the member to the assignment epoch and gives it every free partition in its target. Returns true if
/// any partitions in the target are still missing.
fn assign_free(next: &mut CurrentAssignment, group: &Group, id: &MemberId, target: &PartitionSet) -> bool {
    next.epoch = next.epoch.max(group.assignment_epoch());
    let mut lacks_some = false;
    let missing: Vec<PartitionId> =
        target.iter().filter(|partition| !next.held.contains_key(partition)).collect();
    for partition in missing {
        match group.owner(partition) {
            Some(owner) if owner != id => lacks_some = true,
            _ => drop(next.held.insert(partition, next.epoch)),
        }
    }
    lacks_some
}
