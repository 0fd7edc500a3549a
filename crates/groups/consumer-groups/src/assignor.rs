//! Chooses a group's assignor and uses it to assign partitions to members. Assignors are pure functions of a
//! `GroupSpec`: equal specs yield equal assignments.

mod group_spec;
mod range;
mod uniform_heterogeneous;
mod uniform_homogeneous;

use std::collections::BTreeMap;

pub(crate) use group_spec::GroupSpec;
pub use highwater_group_member::Assignor;

use highwater_group_member::PartitionSet;

use crate::group::Group;

/// Assigns each partition of the subscribed topics to exactly one candidate. Returns one set of
/// partitions per candidate, in the order of the candidates in `spec`.
pub(crate) fn assign(assignor: Assignor, spec: &GroupSpec<'_>) -> Vec<PartitionSet> {
    let dealt = match assignor {
        Assignor::Uniform if spec.is_homogeneous() => uniform_homogeneous::assign(spec),
        Assignor::Uniform => uniform_heterogeneous::assign(spec),
        Assignor::Range => range::assign(spec),
    };
    dealt.into_iter().map(|numbers| spec.partitions(&numbers)).collect()
}

impl Group {
    /// Returns the assignor preferred by the largest number of members, or the default if no member has a
    /// preference. In a tie, the assignor that comes first in [`Assignor::ALL`] wins.
    pub fn assignor(&self) -> Assignor {
        let mut votes: BTreeMap<Assignor, usize> = BTreeMap::new();
        for assignor in self.members().filter_map(|member| member.description.assignor) {
            *votes.entry(assignor).or_default() += 1;
        }
        let most = votes.values().max().copied();
        let winner = votes.into_iter().find(|(_, count)| Some(*count) == most);
        winner.map_or_else(Assignor::default, |(assignor, _)| assignor)
    }
}

#[cfg(test)]
mod tests;
