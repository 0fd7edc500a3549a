//! Lets the journal write a log's record batches directly to its segments.

use std::sync::Arc;

use super::RaftLog;
use super::apply::as_append;
use crate::entry::Entry;
use crate::journal::{DirectTarget, JournalError};
use crate::segment::{Append, StagedBatches};

impl RaftLog {
    /// Copies the staged batches to the journal, so that their segment can be sealed before they are committed. They may
    /// never be, if a follower first needs a damaged batch of that segment. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the journal has failed or is closed.
    pub async fn unstage(self: &Arc<Self>) -> Result<(), JournalError> {
        let Some(segments) = self.segments.clone().filter(|segments| segments.has_staged()) else {
            return Ok(());
        };
        self.copy_tail(&self.state.lock(), move |last| segments.unstage_if_copied(last));
        self.sync().await
    }
}

impl DirectTarget for RaftLog {
    fn stage(&self, entries: &[Entry]) -> Option<StagedBatches> {
        let (segments, last) = (self.segments.as_ref()?, entries.last()?.id);
        let batches: Vec<Append<'_>> = entries.iter().filter_map(as_append).collect();
        let unstaged = segments.staged_end()..batches.first()?.batch.base_offset();
        // Small batches may have gone to the journal before. They come first in the segment, so they are written now.
        let earlier = {
            let state = self.state.lock();
            // The log may have been truncated since the entries were queued. Its tail then has other predecessors.
            let is_applied = state.applied.is_some_and(|applied| applied.index >= last.index);
            if !is_applied && state.tail.offset_after(last).is_none() {
                return None;
            }
            state.tail.batches_in(unstaged)?
        };
        segments.stage(&earlier.iter().filter_map(as_append).collect::<Vec<_>>(), &batches)
    }
}
