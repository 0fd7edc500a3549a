//! Damages batches that are so recent that the journal may still point to them.

use std::collections::BTreeMap;

use highwater_records::{Batch, split_batches};

use super::Simulator;

/// The damage hits one of this many newest batches. The last may be uncommitted, and the others have successors.
const RECENT_BATCHES: u64 = 4;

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
            }
        }
    }
}
