//! The strategies from which a member can choose. The coordinator runs them.

use std::fmt;
use std::str::FromStr;

use highwater_types::ErrorCode;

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
}

impl fmt::Display for Assignor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Assignor {
    type Err = UnsupportedAssignor;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        let named = Self::ALL.into_iter().find(|assignor| assignor.name() == name);
        named.ok_or_else(|| UnsupportedAssignor { name: name.to_owned() })
    }
}

/// A name that no [`Assignor`] has.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("unknown assignor '{name}'; use uniform or range, or omit it")]
pub struct UnsupportedAssignor {
    /// The name.
    pub name: String,
}

impl UnsupportedAssignor {
    /// Returns the code that a client sees.
    pub fn code(&self) -> ErrorCode {
        ErrorCode::Unsupported
    }
}
