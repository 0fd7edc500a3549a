//! Violations of the guarantees for consumer groups.

use std::fmt;

use highwater_types::Offset;

use highwater_checker::Violation;

/// Violation of a guarantee for consumer groups. `P` is the type of partition names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GroupViolation<P> {
    /// A partition was assigned to a member while a different member still owned it.
    TwoOwners {
        /// The partition.
        partition: P,
        /// The new owner.
        member: String,
        /// The member that still owned the partition.
        owner: String,
    },
    /// A member received a record from a partition that it did not own.
    NotOwner {
        /// The partition.
        partition: P,
        /// The member that received the record.
        member: String,
        /// Offset of the record.
        offset: Offset,
        /// The actual owner, if any.
        owner: Option<String>,
    },
    /// The committed offset went back: a member started reading below it, or the cluster reported a lower one
    /// than before.
    CommitWentBack {
        /// The partition.
        partition: P,
        /// Offset at which the member started reading, or committed offset reported by the cluster.
        reported: Offset,
        /// Previously committed offset.
        committed: Offset,
    },
    /// A record still stored at the end of the run was not processed by any member.
    Unprocessed {
        /// The partition.
        partition: P,
        /// Offset of the first unprocessed record.
        offset: Offset,
    },
}

impl<P> GroupViolation<P> {
    /// Returns the kind under which a [`Report`](highwater_checker::Report) counts this violation.
    pub fn kind(&self) -> Violation {
        match self {
            Self::TwoOwners { .. } | Self::NotOwner { .. } => Violation::TwoOwners,
            Self::CommitWentBack { .. } => Violation::CommitWentBack,
            Self::Unprocessed { .. } => Violation::Unprocessed,
        }
    }
}

impl<P: fmt::Display> fmt::Display for GroupViolation<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TwoOwners { partition, member, owner } => {
                write!(f, "{partition}: member {member} was assigned it while member {owner} still owned it")
            }
            Self::NotOwner { partition, member, offset, owner } => {
                write!(f, "{partition}: offset {offset} was given to member {member}, ")?;
                match owner {
                    Some(owner) => write!(f, "but member {owner} owned the partition"),
                    None => f.write_str("but no member owned the partition"),
                }
            }
            Self::CommitWentBack { partition, reported, committed } => {
                write!(
                    f,
                    "{partition}: the committed offset is {reported}, and {committed} was committed before"
                )
            }
            Self::Unprocessed { partition, offset } => {
                write!(f, "{partition}: no member of the group processed offset {offset}")
            }
        }
    }
}
