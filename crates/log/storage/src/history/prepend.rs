//! Puts restored records in front of a log. This is the only way in which a log start goes back.

use std::ops::Range;

use highwater_records::{Batch, split_compacted_batches};
use highwater_types::Offset;

use super::writer::Writer;
use super::{Cleanliness, HistoryError};
use crate::RaftLog;

impl RaftLog {
    /// Adds the records within `offsets`, which end at the log start. `batches` must have all that compaction has left, as
    /// `source` describes. The erasers below `keys_removed_below` have taken effect on them. The next checkpoint makes this
    /// durable. Blocks on disk I/O.
    ///
    /// # Errors
    /// Changes nothing if the disk fails, the log has changed meanwhile, or the records do not fit the history (C4).
    pub fn prepend(
        &self,
        offsets: Range<Offset>,
        batches: Vec<Batch>,
        source: Cleanliness,
        keys_removed_below: Offset,
    ) -> Result<(), HistoryError> {
        let (version, kept) = self.history().current();
        // The log has no record below its start, so it is clean up to there.
        let clean_below = kept.cleanliness.clean_below.max(offsets.end).min(source.clean_below);
        let tombstones_from = kept.cleanliness.tombstones_from.max(source.tombstones_from.min(offsets.end));
        if tombstones_from > clean_below {
            return Err(HistoryError::Incompatible);
        }
        let mut writer = Writer::new(self);
        for batch in batches {
            writer.append(batch, |record| offsets.contains(&record.offset))?;
        }
        // After a snapshot, the log may start within a file, whose earlier records may be incomplete.
        let mut end = offsets.end;
        while let Some(cut) = kept.files_from(end).first().filter(|file| file.offsets().start < end) {
            let read = cut.read(end, cut.record.size as usize)?;
            for batch in read.slices.into_iter().flat_map(split_compacted_batches) {
                writer.append(batch?, |record| record.offset >= end)?;
            }
            end = read.next_offset;
        }
        let file = writer.finish()?;
        self.lower_start(offsets, || {
            self.history().change(version, |contents| {
                contents.replace(Offset::ZERO..end, file.iter().cloned().collect());
                contents.cleanliness = Cleanliness { clean_below, tombstones_from };
                contents.erased_below = contents.erased_below.min(clean_below);
                contents.repeat_erasure_from(keys_removed_below);
            })
        })
    }
}
