//! A node's store: the journal, the logs of all Raft groups, and the checkpoints.

mod adopt_repair;
mod corruption_on_start;
mod erase_journal;
mod error;
mod group_lifecycle;
mod metrics;
mod open;
mod raft_log_replay;
mod recovery;
mod rewrite_tail;
mod take_checkpoint;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_types::{Histogram, RaftGroupId};
use parking_lot::{Mutex, RwLock};

pub use error::{OpenError, StoreError};
pub use metrics::StoreMetrics;
pub use open::StoreOptions;

use self::take_checkpoint::Checkpoints;
use crate::directory::last_time::LastTime;
use crate::directory::old_copy::PeerJournals;
use crate::disk::Disk;
use crate::journal::{DiskDelay, Journal, JournalError, JournalOptions};
use crate::raft_log::{RaftLog, Services};
use crate::segment::MapBudget;

/// Callback that runs once if the journal fails. The process must then exit (R2).
pub type OnFailure = Arc<dyn Fn(&JournalError) + Send + Sync>;

/// A node's store. The lock on the data directory ensures that only one process has the store open.
pub struct Store {
    pub(crate) services: Services,
    journal_id: u64,
    recovered_lsn: Option<u64>,
    peer_journals: PeerJournals,
    last_time: Option<LastTime>,
    quarantine: Option<String>,
    maps: Arc<MapBudget>,
    groups: RwLock<BTreeMap<RaftGroupId, Arc<RaftLog>>>,
    /// Removed groups whose data has not been deleted yet.
    removed: Mutex<BTreeSet<RaftGroupId>>,
    /// Locked while files listed in a checkpoint are written or deleted. The lock belongs to the blocking disk
    /// work rather than to its caller, because this work continues even if the caller is cancelled.
    checkpoints: Arc<tokio::sync::Mutex<Checkpoints>>,
    /// Duration of checkpoints, in microseconds.
    checkpoint_us: Histogram,
}

impl Store {
    /// Returns the log of a group, if it exists.
    pub fn group(&self, id: RaftGroupId) -> Option<Arc<RaftLog>> {
        self.groups.read().get(&id).cloned()
    }

    /// Returns the ids of all Raft groups on this node.
    pub fn groups(&self) -> Vec<RaftGroupId> {
        self.groups.read().keys().copied().collect()
    }

    /// Returns a description of the corruption in the journal, if any. Corruption of the journal quarantines
    /// the whole store.
    pub fn quarantine(&self) -> Option<&str> {
        self.quarantine.as_deref()
    }

    /// Returns the disk that contains the store.
    pub fn disk(&self) -> &Arc<dyn Disk> {
        &self.services.disk
    }

    /// Returns the size limits of the journal, or `None` if the store is read-only.
    pub fn journal_options(&self) -> Option<JournalOptions> {
        self.services.journal.get().map(|journal| *journal.options())
    }

    /// Returns the last LSN that this process found in the journal, or `None` if the store is read-only.
    pub fn recovered_lsn(&self) -> Option<u64> {
        self.recovered_lsn
    }

    /// Returns the highest durable LSN, or 0 if the store is read-only.
    pub fn durable_lsn(&self) -> u64 {
        self.services.journal.get().map_or(0, |journal| journal.progress().durable_lsn)
    }

    /// Returns the time that an earlier process has [saved](crate::directory::last_time).
    pub fn last_time(&self) -> Option<LastTime> {
        self.last_time
    }

    /// Returns how far the journals of the other nodes have come.
    pub fn peer_journals(&self) -> &PeerJournals {
        &self.peer_journals
    }

    /// Returns how long the store waits for its disk. Never waits itself.
    pub fn disk_delay(&self) -> DiskDelay {
        let delay = self.services.journal.get().map(Journal::delay).unwrap_or_default();
        DiskDelay { stalled: delay.stalled.max(self.services.threads.stalled_for()), ..delay }
    }

    /// Lets the journal compress record batches until the store is closed. What a start rewrites must stay
    /// uncompressed, because the logs remember its positions.
    pub fn allow_journal_compression(&self) {
        if let Some(journal) = self.services.journal.get() {
            journal.allow_compression();
        }
    }

    /// Lets large record batches bypass the journal until the store is closed.
    ///
    /// Does nothing if the journal has a disk of its own. Each disk then gets a batch only once anyway, and a direct write
    /// would make the commit wait for the other disk.
    pub fn allow_direct_writes(&self) {
        if self.services.disk.journal_disk().is_some() {
            return;
        }
        if let Some(journal) = self.services.journal.get() {
            journal.allow_direct_writes();
        }
    }

    /// Waits until the journal requests a checkpoint.
    pub async fn checkpoint_due(&self) {
        match self.services.journal.get() {
            Some(journal) => journal.checkpoint_due().await,
            None => std::future::pending().await,
        }
    }

    /// Takes a final checkpoint, then closes the journal. Later appends fail.
    ///
    /// # Errors
    /// Returns an error if the checkpoint fails. In that case, the next start replays the journal.
    pub async fn close(&self) -> Result<(), StoreError> {
        let Some(journal) = self.services.journal.get() else {
            return Ok(());
        };
        let checkpoint = self.checkpoint().await;
        journal.close().await;
        checkpoint
    }

    fn running_journal(&self) -> Result<&Journal, StoreError> {
        self.services
            .journal
            .get()
            .ok_or_else(|| StoreError::Quarantined(self.quarantine.clone().unwrap_or_default()))
    }
}
