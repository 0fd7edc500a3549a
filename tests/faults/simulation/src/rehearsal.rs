//! Rehearses a power cut after each checkpoint: recovers a copy of what is durable, while the node goes on.
//!
//! A real power cut rarely hits that moment, and the other replicas would repair what it has cost.

use std::sync::Arc;

use highwater_storage::disk::SimDisk;
use highwater_storage::{RaftLog, Store, StoreOptions};
use highwater_types::limits::MAPPED_SEGMENTS_MAX;

use crate::machine::JOURNAL;
use crate::seeded_random::SeededRandom;

/// The copy of a checkpoint that is written last.
const CHECKPOINT: &str = "checkpoint/b";

/// Watches the disk of one machine, which must have had no fault but power cuts.
#[derive(Default)]
pub(crate) struct Rehearsal {
    operations: u64,
    checkpoint: Vec<u8>,
}

impl Rehearsal {
    /// If the disk has a new checkpoint, describes what a power cut would damage now.
    pub(crate) fn damage(&mut self, disk: &SimDisk) -> Option<String> {
        if std::mem::replace(&mut self.operations, disk.op_count()) == self.operations {
            return None;
        }
        self.checkpoint = disk.read_cached(CHECKPOINT).ok().filter(|newest| *newest != self.checkpoint)?;
        let copy = SimDisk::new(self.operations);
        copy.copy_from(disk);
        // The store spawns its journal, which need not run.
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime");
        let _entered = runtime.enter();
        let options = StoreOptions {
            journal: JOURNAL,
            mapped_segments_max: MAPPED_SEGMENTS_MAX,
            unreadable: Vec::new(),
            power_lost: true,
            on_failure: Arc::new(|_| ()),
        };
        match Store::open(Arc::new(copy), &options, &SeededRandom::new(self.operations, "rehearsal")) {
            Ok(store) => damage_in(&store),
            Err(error) => Some(error.to_string()),
        }
    }
}

fn damage_in(store: &Store) -> Option<String> {
    let mut logs = store.groups().into_iter().filter_map(|group| store.group(group));
    let in_logs = || logs.find_map(|log| Some(format!("{}: {}", log.id(), damage_of(&log)?)));
    store.quarantine().map(str::to_owned).or_else(in_logs)
}

fn damage_of(log: &RaftLog) -> Option<String> {
    let lost = || Some(format!("{:?}", log.lost_batches().first()?));
    let damaged = || Some(format!("{:?}", log.segments()?.damaged().first()?));
    log.quarantine().map(str::to_owned).or_else(lost).or_else(damaged)
}
