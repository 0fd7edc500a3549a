//! Chooses a group's assignor and uses it to assign partitions to members. Assignors are pure functions of a
//! `GroupSpec`: equal specs yield equal assignments.

mod group_spec;
mod range;
mod uniform_heterogeneous;
mod uniform_homogeneous;

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

pub(crate) use group_spec::GroupSpec;

use crate::error::GroupsError;
use crate::group::Group;
use crate::partition_set::PartitionSet;

/// Strategy for assigning partitions to members.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Default)]
pub enum Assignor {
    /// Distributes the partitions evenly: the members' partition counts differ by at most one, unless different
    /// subscriptions prevent this. Members keep as many of their previous partitions as an even distribution
    /// allows.
    #[default]
    Uniform,
    /// Gives each member a contiguous range of partitions per topic. Topics with the same partition count and
    /// the same subscribers are split identically. For example, the member that gets partition 3 of one topic
    /// also gets partition 3 of the others.
    Range,
}

impl Assignor {
    /// All assignors.
    pub const ALL: [Self; 2] = [Self::Uniform, Self::Range];

    /// Returns the assignor's name, as used in requests.
    pub fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }

    /// Assigns each partition of the subscribed topics to exactly one candidate. Returns one set of
    /// partitions per candidate, in the order of the candidates in `spec`.
    pub(crate) fn assign(self, spec: &GroupSpec<'_>) -> Vec<PartitionSet> {
        let dealt = match self {
            Self::Uniform if spec.is_homogeneous() => uniform_homogeneous::assign(spec),
            Self::Uniform => uniform_heterogeneous::assign(spec),
            Self::Range => range::assign(spec),
        };
        dealt.into_iter().map(|numbers| spec.partitions(&numbers)).collect()
    }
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

impl fmt::Display for Assignor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Assignor {
    type Err = GroupsError;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        let named = Self::ALL.into_iter().find(|assignor| assignor.name() == name);
        named.ok_or_else(|| GroupsError::UnsupportedAssignor { name: name.to_owned() })
    }
}

#[cfg(test)]
mod tests;
