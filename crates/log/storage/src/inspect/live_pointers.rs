//! Finds the pointers in the journal that a start would follow. The places of the others may have been reused.

use std::collections::BTreeMap;

use highwater_types::{Gather as _, RaftGroupId, RaftIndex};

use super::group_id;
use crate::checkpoint::Checkpoint;
use crate::disk::Disk;
use crate::journal::BatchPointer;
use crate::journal::frame::Change;

pub(super) struct LivePointers {
    /// The last entry of each group that the checkpoint includes.
    applied: BTreeMap<RaftGroupId, RaftIndex>,
    pointers: BTreeMap<RaftGroupId, BTreeMap<RaftIndex, BatchPointer>>,
}

impl LivePointers {
    pub(super) fn after(base: &Checkpoint) -> Self {
        let sections = base.groups.iter();
        let applied =
            sections.filter_map(|section| Some((group_id(section)?, RaftIndex(section.applied?.index))));
        Self { applied: applied.gather(), pointers: BTreeMap::new() }
    }

    /// Takes the changes in the order of the journal.
    pub(super) fn note(&mut self, group: RaftGroupId, change: &Change) {
        let pointers = self.pointers.entry(group).or_default();
        match change {
            Change::Append(entry) => drop(pointers.split_off(&entry.id.index)),
            Change::AppendStored(id, pointer) => {
                pointers.split_off(&id.index);
                if self.applied.get(&group).is_none_or(|applied| id.index > *applied) {
                    pointers.insert(id.index, *pointer);
                }
            }
            Change::Truncate(after) => pointers.retain(|index, _| Some(*index) <= *after),
            // The entries that outlast an installation are copied before it.
            Change::Install(_) => pointers.clear(),
            Change::NewIncarnation(change) if !change.is_empty => {}
            Change::NewIncarnation(_) | Change::Remove => {
                pointers.clear();
                self.applied.remove(&group);
            }
            Change::Vote(_)
            | Change::Committed(_)
            | Change::Purge(_)
            | Change::Create(_)
            | Change::Options(_) => {}
        }
    }

    /// Describes the first lost batch of each group. Blocks on disk I/O.
    pub(super) fn findings(&self, disk: &dyn Disk) -> impl Iterator<Item = String> {
        self.pointers.iter().filter_map(move |(group, pointers)| {
            pointers.iter().find_map(|(index, pointer)| {
                let error = pointer.read(disk, *group).err()?;
                Some(format!("group {group}: entry {index} is lost: {error}"))
            })
        })
    }
}
