//! Partitions held by a member, and its progress toward its target assignment (KIP-848).
//!
//! ```text
//!            target changed: revoke first          all released
//!  Stable ───────────────────────────▶ Unrevoked ──────────────┐
//!    ▲  │                                                      ▼
//!    │  └───── target changed: nothing to revoke ────────▶ Unreleased
//!    └──────────────── holds its full target ──────────────────┘
//! ```
//!
//! An assignment comes from a log, so `group/apply.rs` rejects it unless: `held` and `revoking` are disjoint;
//! `revoking` is empty or the state is `Unrevoked`; `stated_epoch ≤ epoch`; `since ≤ epoch` for each partition.

use std::collections::BTreeMap;

use highwater_group_member::PartitionSet;
use highwater_types::PartitionId;

use crate::ids::{Epoch, Revision};

/// Progress of a member toward its target assignment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum MemberState {
    /// The member holds its full target for its current epoch.
    Stable,
    /// The coordinator has revoked partitions, and the member has not yet confirmed their release.
    Unrevoked,
    /// The member is missing partitions from its target, either because other members still hold them or
    /// because the target has not been computed yet.
    Unreleased,
    /// The member is static, and its process left temporarily. Its partitions are reserved for the next
    /// process.
    Away,
}

/// Partitions held by a member, and its progress toward its target assignment.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct CurrentAssignment {
    /// Member epoch: the latest assignment epoch that the member has reached.
    pub epoch: Epoch,
    /// Epoch in the member's last request. This is lower than `epoch` if a response was lost. The member may
    /// then send the old epoch again.
    pub stated_epoch: Epoch,
    /// Number of times that the coordinator has changed `held` or `revoking`.
    pub revision: Revision,
    /// Progress toward the target.
    pub state: MemberState,
    /// Maps each partition assigned to the member to the epoch in which the member received it (KIP-1251).
    pub held: BTreeMap<PartitionId, Epoch>,
    /// Revoked partitions. The member may still own them until it confirms their release.
    pub revoking: BTreeMap<PartitionId, Epoch>,
}

impl CurrentAssignment {
    /// Returns the initial assignment of a member that joined in this epoch.
    pub(crate) fn joined(epoch: Epoch) -> Self {
        Self {
            epoch,
            stated_epoch: epoch,
            revision: Revision::default(),
            state: MemberState::Unreleased,
            held: BTreeMap::new(),
            revoking: BTreeMap::new(),
        }
    }

    /// Returns the partitions to report to the member as its assignment.
    pub fn assignment(&self) -> PartitionSet {
        self.held.keys().copied().collect()
    }

    /// Returns the partitions that cannot be assigned to another member yet, because this member holds them or
    /// has not confirmed their release.
    pub(crate) fn owned(&self) -> impl Iterator<Item = PartitionId> {
        self.held.keys().chain(self.revoking.keys()).copied()
    }

    /// Returns the epoch in which the member received the partition. Returns `None` if the partition is neither
    /// assigned to the member nor being revoked from it.
    pub fn since(&self, partition: PartitionId) -> Option<Epoch> {
        self.held.get(&partition).or_else(|| self.revoking.get(&partition)).copied()
    }
}
