//! Removes all applied records from the journal. A recycled file keeps its old contents until they happen to be overwritten,
//! which takes days on a quiet node.

use std::sync::Arc;

use super::take_checkpoint::sync_journal;
use super::{Store, StoreError};
use crate::disk::blocking;
use crate::journal::Journal;

impl Store {
    /// Continues the journal in a file of zeros. The next checkpoint deletes all earlier files instead of recycling them, and
    /// [`Store::is_journal_erased`] then returns true.
    ///
    /// # Errors
    /// Returns an error if the disk has no room for a journal file, or if the journal has failed.
    pub async fn erase_journal(&self) -> Result<(), StoreError> {
        let journal = self.running_journal()?;
        let shared = Arc::clone(&self.services.journal);
        let prepared =
            blocking(&*self.services.disk, move || shared.get().map_or(Ok(()), Journal::prepare_blank_file));
        prepared.await.map_err(StoreError::io("preparing a journal file"))?;
        // A running checkpoint could recycle another file.
        let no_checkpoint = Arc::clone(&self.checkpoints).lock_owned().await;
        let shared = Arc::clone(&self.services.journal);
        let requested = blocking(&*self.services.disk, move || {
            shared.get().map_or(Ok(()), |journal| journal.request_blank_file()).map(|()| no_checkpoint)
        });
        let _no_checkpoint = requested.await.map_err(StoreError::io("replacing the journal's files"))?;
        // The first sync changes the file, and the journal publishes its progress before it begins the second.
        sync_journal(journal).await?;
        sync_journal(journal).await?;
        let generation = journal.progress().next.generation;
        journal.erase_before(generation);
        let (groups, disk): (Vec<_>, _) =
            (self.groups.read().values().cloned().collect(), &*self.services.disk);
        blocking(disk, move || groups.iter().map(|log| log.carry_forward(generation)).sum::<u64>()).await;
        sync_journal(journal).await?;
        Ok(())
    }

    /// Returns whether all journal files from before the last [`Store::erase_journal`] are gone.
    pub fn is_journal_erased(&self) -> bool {
        self.services.journal.get().is_some_and(|journal| journal.is_erased())
    }
}
