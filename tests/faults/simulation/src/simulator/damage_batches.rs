//! Damages batches that are so recent that the journal may still have them, or point to them.

use std::collections::BTreeMap;

use highwater_records::{Batch, split_batches};
use highwater_storage::disk::SimDisk;
use highwater_storage::journal::frame::COMMIT_BATCH_MAGIC;

use super::Simulator;

/// The damage hits one of this many newest batches. The last may be uncommitted, and the others have successors.
const RECENT_BATCHES: u64 = 4;

/// Positions in the header of a commit batch.
const LSN_AT: usize = 16;
const DURABLE_LSN_AT: usize = 24;

impl Simulator<'_> {
    pub(super) fn damage_batches(&mut self, index: usize) {
        let disk = self.machines[index].disk.clone();
        let mut files = disk.files();
        files.retain(|path| {
            path.starts_with("topics/") && path.ends_with(".log") && !path.contains("/history/")
        });
        if let Some(spared) = &*self.clients.console.spared_topic_id.lock() {
            files.retain(|path| !path.contains(spared));
        }
        files.sort_unstable();
        let newest: BTreeMap<&str, &str> = files.iter().filter_map(|path| path.rsplit_once('/')).collect();
        for (directory, name) in newest {
            let path = format!("{directory}/{name}");
            let bytes = disk.read_cached(&path).unwrap_or_default();
            let mut batches: Vec<Batch> = split_batches(bytes.into()).map_while(Result::ok).collect();
            batches.truncate(batches.len().saturating_sub(self.chance.below(RECENT_BATCHES) as usize));
            let Some(offset) = batches.last().map(Batch::base_offset) else { continue };
            let end: usize = batches.iter().map(Batch::size_in_bytes).sum();
            if self.damaged_batches.insert((directory.to_owned(), offset.0))
                && disk.flip_bit(&path, end as u64 - 1, 0).is_ok()
            {
                self.note(format_args!("damaged: offset {offset} in {path}"));
                if let Some(journal) = batches.last().and_then(|batch| damage_in_journal(&disk, batch)) {
                    self.note(format_args!("damaged: offset {offset} in {journal}"));
                }
            }
        }
    }
}

/// Damages the journal's copy too, and returns its file. Spares a marker, which would cost the whole journal, and the newest
/// commit batch, which would look torn.
fn damage_in_journal(disk: &SimDisk, batch: &Batch) -> Option<String> {
    let wanted =
        Some(batch.bytes()).filter(|bytes| bytes.len() != Batch::MARKER_BYTES && batch.verify().is_ok())?;
    disk.files().into_iter().filter(|path| path.ends_with(".journal")).rev().find_map(|path| {
        let journal = disk.read_durable(&path).ok()?;
        let end = journal.windows(wanted.len()).position(|window| window == wanted)? + wanted.len();
        let is_header = |at: &usize| journal[*at..].starts_with(&COMMIT_BATCH_MAGIC);
        let number = |at: usize| Some(u64::from_le_bytes(*journal.get(at..)?.first_chunk()?));
        let lsn = number((0..end).rfind(is_header)? + LSN_AT);
        (end..journal.len()).filter(is_header).find(|at| number(at + DURABLE_LSN_AT) >= lsn)?;
        disk.flip_bit(&path, end as u64 - 1, 0).ok().map(|()| path)
    })
}
