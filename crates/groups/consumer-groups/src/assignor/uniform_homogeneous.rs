//! The uniform assignor for groups in which all members subscribe to the same topics. Assigns partitions by
//! quota, in a few passes over members and partitions.
//!
//! With `p` partitions and `m` members, the quota is `p / m`, and `p % m` members get one extra partition.
//! Members keep their previous partitions up to the quota. The extra partitions go first to members that had
//! more than the quota before. A free partition returns to its current owner if the owner is below its quota.
//! All other free partitions are dealt round-robin to the members below their quota.

use std::collections::VecDeque;

use super::group_spec::{GroupSpec, PartitionNumber};

/// Computes the partitions to assign to each candidate.
pub(super) fn assign(spec: &GroupSpec<'_>) -> Vec<Vec<PartitionNumber>> {
    let members = spec.candidates().len();
    if members == 0 {
        return Vec::new();
    }
    let quota = spec.count() / members;
    let mut extras = spec.count() % members;
    let owners = spec.owners();
    let mut dealt = spec.retained();
    for (member, numbers) in dealt.iter_mut().enumerate() {
        // If the member has too many partitions, first drop those that it does not own yet. It is not
        // processing them, so dropping them interrupts nothing.
        numbers.sort_by_key(|number| (owners[*number as usize] != Some(member), *number));
        let may_have = quota + usize::from(numbers.len() > quota && extras > 0);
        extras -= may_have - quota;
        numbers.truncate(may_have);
    }
    let mut free = free(spec, &dealt);
    free.retain(|number| match owners[*number as usize] {
        Some(owner) if dealt[owner].len() < quota => {
            dealt[owner].push(*number);
            false
        }
        _ => true,
    });
    deal(&mut dealt, free, quota);
    dealt
}

/// Returns the unassigned partitions.
fn free(spec: &GroupSpec<'_>, dealt: &[Vec<PartitionNumber>]) -> Vec<PartitionNumber> {
    let mut is_free = vec![true; spec.count()];
    dealt.iter().flatten().for_each(|number| is_free[*number as usize] = false);
    (0..).zip(is_free).filter(|(_, is_free)| *is_free).map(|(number, _)| number).collect()
}

/// Deals free partitions round-robin to the members below the quota, which spreads each topic over many
/// members. Any partitions left over go to members that are exactly at the quota, one each.
fn deal(dealt: &mut [Vec<PartitionNumber>], free: Vec<PartitionNumber>, quota: usize) {
    let below = |dealt: &[Vec<PartitionNumber>], quota| {
        (0..dealt.len()).filter(|member| dealt[*member].len() < quota).collect::<VecDeque<_>>()
    };
    let mut waiting = below(dealt, quota);
    let mut is_last_turn = false;
    for number in free {
        if waiting.is_empty() && !is_last_turn {
            waiting = below(dealt, quota + 1);
            is_last_turn = true;
        }
        let Some(member) = waiting.pop_front() else { break };
        dealt[member].push(number);
        if dealt[member].len() < quota {
            waiting.push_back(member);
        }
    }
}
