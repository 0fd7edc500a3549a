//! Decides the next step of a membership change. Pure logic without side effects.
//!
//! Invariant: a leader neither removes nor demotes itself, because the other members would continue to follow it while
//! its node is alive. It transfers its leadership first.

use std::collections::{BTreeMap, BTreeSet};

use highwater_types::{Gather as _, NodeId};
use openraft::ChangeMembers;

use super::DesiredMembers;
use crate::membership::MemberInfo;
use crate::message::Member;

/// The next step of a membership change.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Commit these changes. If the flag is set, removed voters stay in the group as learners.
    Change(Vec<ChangeMembers<u64, MemberInfo>>, bool),
    /// Wait for these members to catch up. Maps each member to the number of entries it is behind.
    Wait(BTreeMap<NodeId, u64>),
    /// The membership is as desired.
    Nothing,
}

/// The desired membership.
pub(super) struct Wanted {
    voters: BTreeSet<u64>,
    members: BTreeMap<u64, MemberInfo>,
    /// Nodes in `members` whose replica's incarnation is unknown. They cannot be added yet.
    unidentified: BTreeSet<u64>,
}

impl Wanted {
    /// Creates the desired membership. `info` returns the [`MemberInfo`] of a member, if known.
    pub(super) fn new(desired: &DesiredMembers, info: impl Fn(&Member) -> Option<MemberInfo>) -> Self {
        let voters = desired.voters.iter().map(|member| member.node.0).gather();
        let mut wanted = Self { voters, members: BTreeMap::new(), unidentified: BTreeSet::new() };
        for member in desired.all() {
            let known = info(member);
            if known.is_none() {
                wanted.unidentified.insert(member.node.0);
            }
            let info = known.unwrap_or(MemberInfo::of_node(member.incarnation));
            wanted.members.insert(member.node.0, info);
        }
        wanted
    }
}

/// The current membership.
pub(super) struct Actual {
    pub(super) configs: Vec<BTreeSet<u64>>,
    pub(super) members: BTreeMap<u64, MemberInfo>,
}

/// Returns the next step for the leader, which runs on node `own`. If that node has to leave, the next leader removes
/// or demotes it.
pub(super) fn next_step_of_leader(
    own: u64,
    actual: &Actual,
    mut wanted: Wanted,
    lag: &BTreeMap<u64, u64>,
) -> Step {
    let votes = actual.configs.iter().any(|config| config.contains(&own));
    let is_leaving = match votes {
        true => !wanted.voters.contains(&own),
        false => !wanted.members.contains_key(&own),
    };
    let left_out_by = actual.configs.last().filter(|next| votes && !next.contains(&own));
    // Until another node leads, the leader stays a member under the incarnation with which it was elected.
    wanted.members.extend(actual.members.get(&own).map(|info| (own, *info)));
    let step = match (is_leaving, left_out_by) {
        (false, None) => next_step(actual, &wanted, lag),
        // An earlier leader started a joint change that removes the current leader's vote, although the current
        // leader is one of the desired voters. Add the current leader to the new voter set of that change. Do
        // not switch to the desired voters yet, because some of them might not have joined the group.
        (false, Some(next)) => {
            let with_own = next.iter().copied().chain([own]).gather();
            Step::Change(vec![ChangeMembers::ReplaceAllVoters(with_own)], true)
        }
        (true, Some(_)) => Step::Wait(BTreeMap::new()),
        (true, None) => {
            wanted.voters.extend(votes.then_some(own));
            match next_step(actual, &wanted, lag) {
                Step::Nothing => Step::Wait(BTreeMap::new()),
                step => step,
            }
        }
    };
    let drops_leader = |change: &ChangeMembers<u64, MemberInfo>| match change {
        ChangeMembers::RemoveVoters(nodes) | ChangeMembers::RemoveNodes(nodes) => nodes.contains(&own),
        ChangeMembers::ReplaceAllVoters(voters) => votes && !voters.contains(&own),
        _ => false,
    };
    if let Step::Change(changes, _) = &step {
        assert!(!changes.iter().any(drops_leader), "leader {own} would remove or demote itself: {changes:?}");
    }
    step
}

/// `lag` has the number of entries that each member is behind, or 0 if it keeps up with the leader.
fn next_step(actual: &Actual, wanted: &Wanted, lag: &BTreeMap<u64, u64>) -> Step {
    if actual.configs.len() > 1 {
        // Complete a joint change started by an earlier leader before starting a new one.
        return Step::Change(vec![ChangeMembers::AddVoterIds(BTreeSet::new())], true);
    }
    let voters = actual.configs.first().cloned().unwrap_or_default();
    let Wanted { voters: wanted_voters, members: wanted, unidentified } = wanted;
    let is_replaced = |node: &u64| wanted.get(node).is_some_and(|info| actual.members.get(node) != Some(info));
    let lost: BTreeSet<u64> = actual.members.keys().copied().filter(is_replaced).gather();
    let (lost_voters, lost_learners): (BTreeSet<u64>, BTreeSet<u64>) =
        lost.into_iter().partition(|node| voters.contains(node));
    let is_wanted_member =
        |node: &u64| actual.members.get(node).is_none_or(|info| wanted.get(node) == Some(info));
    let is_joining = wanted_voters.iter().any(|node| !voters.contains(node) && is_wanted_member(node));
    // Remove one voter at a time, so that entries acknowledged in the meantime have as many copies as
    // possible. Never remove the last voter.
    let removable = lost_voters.first().filter(|_| lost_voters.len() < voters.len());
    let remove = |voter: &u64| Step::Change(vec![ChangeMembers::RemoveVoters(BTreeSet::from([*voter]))], false);
    if let Some(voter) = removable.filter(|_| !is_joining) {
        return remove(voter);
    }
    if !lost_learners.is_empty() {
        return Step::Change(vec![ChangeMembers::RemoveNodes(lost_learners)], false);
    }
    let missing: BTreeMap<u64, MemberInfo> = wanted
        .iter()
        .filter(|(node, _)| !actual.members.contains_key(node) && !unidentified.contains(node))
        .map(|(node, info)| (*node, *info))
        .gather();
    if !missing.is_empty() {
        return Step::Change(vec![ChangeMembers::AddNodes(missing)], true);
    }
    if *wanted_voters != voters && !wanted_voters.is_empty() {
        let behind: BTreeMap<NodeId, u64> = wanted_voters
            .difference(&voters)
            .map(|node| (NodeId(*node), lag.get(node).copied().filter(|_| !unidentified.contains(node))))
            .map(|(node, lag)| (node, lag.unwrap_or(u64::MAX)))
            .filter(|(_, lag)| *lag > 0)
            .gather();
        if !behind.is_empty() {
            return Step::Wait(behind);
        }
        let lag_of =
            |node: &u64| if is_replaced(node) { u64::MAX } else { lag.get(node).copied().unwrap_or(0) };
        let out_of_sync: BTreeMap<NodeId, u64> =
            wanted_voters.iter().map(|node| (NodeId(*node), lag_of(node))).filter(|(_, lag)| *lag > 0).gather();
        // A joint change whose new voters cannot commit can be neither completed nor undone.
        let (before, after) = (failures_tolerated(&voters, lag_of), failures_tolerated(wanted_voters, lag_of));
        if !out_of_sync.is_empty()
            && (after.is_none() || after < before)
            && !highwater_types::mutant!(PlanIgnoresSync)
        {
            // Waiting would never bring a lost voter in sync.
            return removable.map_or(Step::Wait(out_of_sync), remove);
        }
        // Keep removed voters as learners until the next step, because one of them may still be the leader.
        return Step::Change(vec![ChangeMembers::ReplaceAllVoters(wanted_voters.clone())], true);
    }
    let surplus: BTreeSet<u64> =
        actual.members.keys().copied().filter(|node| !wanted.contains_key(node)).gather();
    if !surplus.is_empty() {
        return Step::Change(vec![ChangeMembers::RemoveNodes(surplus)], false);
    }
    match unidentified.is_empty() {
        true => Step::Nothing,
        false => Step::Wait(unidentified.iter().map(|node| (NodeId(*node), u64::MAX)).gather()),
    }
}

/// Returns how many more of the voters can fail, or `None` if those in sync are no majority.
fn failures_tolerated(voters: &BTreeSet<u64>, lag_of: impl Fn(&u64) -> u64) -> Option<usize> {
    voters.iter().filter(|voter| lag_of(voter) == 0).count().checked_sub(voters.len() / 2 + 1)
}

#[cfg(test)]
mod tests {
    use highwater_types::Incarnation;

    use super::*;

    fn info(incarnation: u64) -> MemberInfo {
        MemberInfo::of_node(Incarnation(incarnation))
    }

    fn actual(voters: &[u64], members: &[(u64, u64)]) -> Actual {
        Actual {
            configs: vec![voters.iter().copied().collect()],
            members: members.iter().map(|(node, incarnation)| (*node, info(*incarnation))).collect(),
        }
    }

    fn wanted(voters: &[(u64, u64)]) -> Wanted {
        let member = |(node, incarnation): &(u64, u64)| Member {
            node: NodeId(*node),
            incarnation: Incarnation(*incarnation),
        };
        let desired = DesiredMembers { voters: voters.iter().map(member).collect(), learners: BTreeSet::new() };
        Wanted::new(&desired, |member| Some(MemberInfo::of_node(member.incarnation)))
    }

    /// Applies steps until the membership is as desired. Asserts that the group never has fewer than `whole`
    /// voters.
    fn settle(mut actual: Actual, wanted: &Wanted, whole: usize) -> Actual {
        for _ in 0..10 {
            let lag = actual.members.keys().map(|node| (*node, 0)).collect();
            let (changes, retain) = match next_step(&actual, wanted, &lag) {
                Step::Nothing => return actual,
                Step::Wait(lag) => panic!("waits for {lag:?}"),
                Step::Change(changes, retain) => (changes, retain),
            };
            for change in changes {
                let voters = &mut actual.configs[0];
                match change {
                    ChangeMembers::AddNodes(nodes) => actual.members.extend(nodes),
                    ChangeMembers::RemoveNodes(nodes) => actual.members.retain(|node, _| !nodes.contains(node)),
                    ChangeMembers::RemoveVoters(nodes) => voters.retain(|node| !nodes.contains(node)),
                    ChangeMembers::ReplaceAllVoters(nodes) => *voters = nodes,
                    other => panic!("{other:?}"),
                }
                let voters = voters.clone();
                if !retain {
                    let wanted = &wanted.voters;
                    actual.members.retain(|node, _| voters.contains(node) || wanted.contains(node) && retain);
                }
                assert!(voters.len() >= whole, "{voters:?}");
            }
        }
        panic!("it never settles");
    }

    #[test]
    fn a_move_does_not_wait_for_a_voter_that_has_lost_its_data() {
        let five = actual(&[1, 2, 3, 4, 5], &[(1, 1), (2, 1), (3, 1), (4, 1), (5, 1)]);
        let moved = settle(five, &wanted(&[(1, 1), (3, 2), (6, 1)]), 3);
        assert_eq!(moved.configs, [BTreeSet::from([1, 3, 6])]);
    }

    #[test]
    fn a_moved_replica_is_a_learner_first_and_no_copy_is_missing() {
        let three = actual(&[1, 2, 3], &[(1, 1), (2, 1), (3, 1)]);
        let moved = settle(three, &wanted(&[(1, 1), (2, 1), (4, 1)]), 3);
        assert_eq!(moved.configs, [BTreeSet::from([1, 2, 4])]);
        assert_eq!(moved.members.keys().copied().collect::<Vec<_>>(), [1, 2, 4]);
    }

    #[test]
    fn a_leader_that_is_to_be_removed_adds_the_new_voters_and_waits_for_a_successor() {
        let lag = (1..=4).map(|node| (node, 0)).collect();
        let to = || wanted(&[(2, 1), (3, 1), (4, 1)]);
        let three = actual(&[1, 2, 3], &[(1, 1), (2, 1), (3, 1), (4, 1)]);
        let all = Step::Change(vec![ChangeMembers::ReplaceAllVoters(BTreeSet::from([1, 2, 3, 4]))], true);
        assert_eq!(next_step_of_leader(1, &three, to(), &lag), all);
        let four = actual(&[1, 2, 3, 4], &[(1, 1), (2, 1), (3, 1), (4, 1)]);
        assert_eq!(next_step_of_leader(1, &four, to(), &lag), Step::Wait(BTreeMap::new()));
        let without = Step::Change(vec![ChangeMembers::ReplaceAllVoters(BTreeSet::from([2, 3, 4]))], true);
        assert_eq!(next_step_of_leader(4, &four, to(), &lag), without);
        // A joint change started by an earlier leader.
        let configs = vec![BTreeSet::from([1, 2, 3]), BTreeSet::from([2, 3, 4])];
        let joint = Actual { configs, members: four.members };
        assert_eq!(next_step_of_leader(1, &joint, to(), &lag), Step::Wait(BTreeMap::new()));
        assert_eq!(next_step_of_leader(1, &joint, wanted(&[(1, 1), (2, 1), (3, 1)]), &lag), all);
        assert_eq!(next_step_of_leader(1, &joint, wanted(&[(1, 1), (2, 1), (5, 1)]), &lag), all);
    }

    #[test]
    fn a_leader_removes_neither_itself_nor_an_earlier_incarnation_of_itself() {
        let lag = (1..=3).map(|node| (node, 0)).collect();
        let follows = actual(&[2, 3], &[(1, 1), (2, 1), (3, 1)]);
        let two = || wanted(&[(2, 1), (3, 1)]);
        assert_eq!(next_step_of_leader(1, &follows, two(), &lag), Step::Wait(BTreeMap::new()));
        let removed = Step::Change(vec![ChangeMembers::RemoveNodes(BTreeSet::from([1]))], false);
        assert_eq!(next_step_of_leader(2, &follows, two(), &lag), removed);
        // The leader's metadata is stale: it lists the incarnation from before the leader's disk was
        // replaced.
        let three = actual(&[1, 2, 3], &[(1, 9), (2, 1), (3, 1)]);
        let before = wanted(&[(1, 1), (2, 1), (3, 1)]);
        assert_eq!(next_step_of_leader(1, &three, before, &lag), Step::Nothing);
    }

    #[test]
    fn a_learner_that_lags_delays_the_change_of_voters() {
        let joined = actual(&[1, 2, 3], &[(1, 1), (2, 1), (3, 1), (4, 1)]);
        let lag = BTreeMap::from([(1, 0), (2, 0), (3, 0), (4, 1)]);
        let step = next_step(&joined, &wanted(&[(1, 1), (2, 1), (4, 1)]), &lag);
        assert_eq!(step, Step::Wait(BTreeMap::from([(NodeId(4), 1)])));
    }

    #[test]
    fn a_replica_of_unknown_incarnation_is_not_added_and_delays_no_other() {
        let three = actual(&[1, 2, 3], &[(1, 1), (2, 1), (3, 1)]);
        let lag: BTreeMap<u64, u64> = (1..=5).map(|node| (node, 0)).collect();
        let mut unknown = wanted(&[(1, 1), (2, 1), (4, 1)]);
        unknown.unidentified.insert(4);
        assert_eq!(next_step(&three, &unknown, &lag), Step::Wait(BTreeMap::from([(NodeId(4), u64::MAX)])));
        // A learner with an unknown incarnation is not added either.
        let mut unknown = wanted(&[(1, 1), (2, 1), (5, 1)]);
        unknown.members.insert(4, info(1));
        unknown.unidentified.insert(4);
        let joins = next_step(&three, &unknown, &lag);
        assert_eq!(joins, Step::Change(vec![ChangeMembers::AddNodes(BTreeMap::from([(5, info(1))]))], true));
        let joined = actual(&[1, 2, 5], &[(1, 1), (2, 1), (5, 1)]);
        assert_eq!(next_step(&joined, &unknown, &lag), Step::Wait(BTreeMap::from([(NodeId(4), u64::MAX)])));
    }

    #[test]
    fn a_node_that_lost_its_disk_is_removed_and_added_again_as_a_learner() {
        let three = actual(&[1, 2, 3], &[(1, 1), (2, 1), (3, 1)]);
        let back = settle(three, &wanted(&[(1, 1), (2, 1), (3, 9)]), 2);
        assert_eq!(back.configs, [BTreeSet::from([1, 2, 3])]);
        assert_eq!(back.members[&3], info(9));
    }

    #[test]
    fn a_replica_that_rejoins_is_removed_and_added_again_as_a_learner() {
        let three = actual(&[1, 2, 3], &[(1, 1), (2, 1), (3, 1)]);
        let mut renewed = wanted(&[(1, 1), (2, 1), (3, 1)]);
        let info = MemberInfo { replica_incarnation: Some(Incarnation(5)), ..info(1) };
        renewed.members.insert(3, info);
        let back = settle(three, &renewed, 2);
        assert_eq!(back.configs, [BTreeSet::from([1, 2, 3])]);
        assert_eq!(back.members[&3], info);
    }

    #[test]
    fn two_lost_replicas_are_replaced_one_after_the_other() {
        let three = actual(&[1, 2, 3], &[(1, 1), (2, 1), (3, 1)]);
        let back = settle(three, &wanted(&[(1, 1), (2, 9), (3, 9)]), 2);
        assert_eq!(back.configs, [BTreeSet::from([1, 2, 3])]);
        assert_eq!((back.members[&2], back.members[&3]), (info(9), info(9)));
    }

    #[test]
    fn an_interrupted_joint_change_is_completed_first() {
        let joint = Actual {
            configs: vec![BTreeSet::from([1, 2, 3]), BTreeSet::from([1, 2, 4])],
            members: (1..=4).map(|node| (node, info(1))).collect(),
        };
        let step = next_step(&joint, &wanted(&[(1, 1), (2, 1), (4, 1)]), &BTreeMap::new());
        assert_eq!(step, Step::Change(vec![ChangeMembers::AddVoterIds(BTreeSet::new())], true));
    }
}
