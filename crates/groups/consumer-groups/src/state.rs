//! Replicated state of all groups managed by one coordinator.
//!
//! Every replica keeps this state in memory and applies the same records to it, so a new coordinator can start
//! without loading anything.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use highwater_types::TimestampMs;
use highwater_types::limits::GROUPS_MAX;

use crate::codec;
use crate::error::GroupsError;
use crate::group::Group;
use crate::ids::GroupName;
use crate::record::{GroupChange, GroupRecord};
use crate::share::ShareGroup;

/// All groups managed by one coordinator.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct GroupsState {
    groups: BTreeMap<GroupName, Arc<Group>>,
    /// Share groups have their own namespace, so a consumer group and a share group can have the same name.
    shares: BTreeMap<GroupName, Arc<ShareGroup>>,
}

impl GroupsState {
    /// Returns the group with this name.
    pub fn group(&self, name: &GroupName) -> Option<&Group> {
        self.groups.get(name).map(Arc::as_ref)
    }

    /// Returns all groups, ordered by name.
    pub fn groups(&self) -> impl ExactSizeIterator<Item = (&GroupName, &Group)> {
        self.groups.iter().map(|(name, group)| (name, group.as_ref()))
    }

    /// Returns the groups whose names are at least `first`, ordered by name.
    pub fn groups_from(&self, first: &str) -> impl Iterator<Item = (&GroupName, &Group)> + use<'_> {
        let groups = self.groups.range::<str, _>((Bound::Included(first), Bound::Unbounded));
        groups.map(|(name, group)| (name, group.as_ref()))
    }

    /// Like [`GroupsState::groups`], for a caller that keeps them. A group that changes moves to a new `Arc`.
    pub fn group_versions(&self) -> impl Iterator<Item = (&GroupName, &Arc<Group>)> {
        self.groups.iter()
    }

    /// Returns the share group with this name.
    pub fn share_group(&self, name: &GroupName) -> Option<&ShareGroup> {
        self.shares.get(name).map(Arc::as_ref)
    }

    /// Returns all share groups, ordered by name.
    pub fn share_groups(&self) -> impl ExactSizeIterator<Item = (&GroupName, &ShareGroup)> {
        self.shares.iter().map(|(name, group)| (name, group.as_ref()))
    }

    /// Applies a record.
    ///
    /// # Errors
    /// Returns [`GroupsError::Malformed`] and changes nothing if the record contradicts the state. For a
    /// *committed* record, this error is fatal, because a replica that skipped the record would diverge from
    /// the others.
    pub fn apply(&mut self, record: &GroupRecord) -> Result<(), GroupsError> {
        match &record.change {
            GroupChange::Ledger { partition, change } => {
                let group = self.shares.entry(record.group.clone()).or_default();
                return Arc::make_mut(group).apply(*partition, change);
            }
            GroupChange::SharedTopicForgotten(topic) => {
                if let Entry::Occupied(mut group) = self.shares.entry(record.group.clone()) {
                    Arc::make_mut(group.get_mut()).forget(*topic);
                    if group.get().ledgers().len() == 0 {
                        group.remove();
                    }
                }
                return Ok(());
            }
            _ => {}
        }
        match (&record.change, self.groups.entry(record.group.clone())) {
            (GroupChange::Deleted, Entry::Occupied(group)) => {
                group.remove();
                Ok(())
            }
            (change, Entry::Occupied(mut group)) => Arc::make_mut(group.get_mut()).apply(change),
            (GroupChange::Group(head), Entry::Vacant(place)) => {
                place.insert(Arc::new(Group::new(head.clone())));
                match self.groups.len() > GROUPS_MAX {
                    true => {
                        self.groups.remove(&record.group);
                        Err(malformed(format!("more than {GROUPS_MAX} groups")))
                    }
                    false => Ok(()),
                }
            }
            (_, Entry::Vacant(_)) => Err(malformed(format!("there is no group '{}'", record.group))),
        }
    }

    /// Empties all consumer groups, as if their members had left at this time, and ends the leases of all share groups.
    /// Only for a state that has no log yet.
    pub fn remove_all_members(&mut self, at: TimestampMs) {
        for group in self.groups.values_mut().filter(|group| group.members().len() > 0) {
            *group = Arc::new(group.without_members(at));
        }
        self.shares.values_mut().for_each(|group| Arc::make_mut(group).forget_leases());
    }

    /// Decodes and applies records. If the bytes cannot be decoded, none of the records are applied.
    ///
    /// # Errors
    /// Returns an error if the bytes are invalid or were written by a newer build, or if a record contradicts
    /// the state. For committed records, this error is fatal to the replica, as in [`GroupsState::apply`].
    pub fn apply_encoded(&mut self, records: &[u8]) -> Result<(), GroupsError> {
        codec::decode_records(records)?.iter().try_for_each(|record| self.apply(record))
    }

    /// Encodes the state in one or more chunks of about
    /// [`highwater_types::limits::GROUPS_SNAPSHOT_CHUNK_BYTES`] bytes. Chunks are versioned and checksummed,
    /// and equal states produce identical chunks. To take a snapshot while the state keeps changing, clone the
    /// state first.
    pub fn snapshot(&self) -> impl Iterator<Item = Bytes> {
        codec::encode_snapshot(self)
    }

    /// Restores the state from a snapshot.
    ///
    /// # Errors
    /// Returns an error if the chunks are corrupt, incomplete, out of order or from a newer build, or if
    /// their records contradict each other. Never restores a partial state.
    pub fn restore<'a>(pieces: impl IntoIterator<Item = &'a [u8]>) -> Result<Self, GroupsError> {
        codec::decode_snapshot(pieces)
    }
}

fn malformed(detail: String) -> GroupsError {
    GroupsError::Malformed { what: "record", detail }
}
