//! Locks and opens the data directory of a stopped node, and recovers the node.
//!
//! Recovery consists of the following steps. If it is interrupted, the node refuses to start until the
//! recovery has been repeated.
//!
//! 1. Write a recovery record, which marks the recovery as started.
//! 2. Make the node the only voter in every Raft group. The metadata group also gets the new cluster id.
//! 3. Checkpoint the store.
//! 4. Store the new cluster id in the node's identity, and mark the recovery as finished.

use std::path::Path;
use std::sync::Arc;

use highwater_cli::error::CliError;
use highwater_controller::{MetadataCommand, MetadataImage, MetadataState, Recovery};
use highwater_server::{LogSummary, Member, PartitionCommand, make_sole_voter, put_in_doubt, summarize_log};
use highwater_storage::directory::{
    DataDirectory, DirectoryError, DirectoryOptions, Identity, JournalPlace, RecoveryRecord, Shutdown, old_copy,
};
use highwater_storage::disk::{Disk, RealDisk};
use highwater_storage::journal::JournalOptions;
use highwater_storage::{RaftLog, Store, StoreOptions};
use highwater_types::{ClusterId, RaftGroupId, SystemClock, SystemRandom, TimestampMs, limits};

pub(super) struct StoppedNode {
    directory: DataDirectory,
    store: Arc<Store>,
}

impl StoppedNode {
    /// Opens the directory in the same way as a node does at startup.
    ///
    /// # Errors
    /// Returns an error if the path is not a data directory, is in use by another process, or contains data
    /// that cannot be opened.
    pub(super) fn open(root: &Path, journal_dir: Option<&Path>) -> Result<Self, CliError> {
        std::fs::read_dir(root)
            .map_err(|cause| CliError::Unreadable { name: root.display().to_string(), cause })?;
        let disk: Arc<dyn Disk> = Arc::new(RealDisk::new(root.to_path_buf()));
        let Some(Identity { node, journal, .. }) = Identity::read(&*disk, root)? else {
            return Err(highwater_storage::inspect::InspectError::NotADataDirectory(root.to_path_buf()).into());
        };
        let options = DirectoryOptions { for_recovery: true, ..DirectoryOptions::new(node, None) };
        // The recorded path is not used: `root` may be a copy, whose recovery would change the original's journal. A journal
        // that is in the data directory stays there.
        let journal = JournalPlace::of_setting(root, journal_dir.filter(|_| journal.is_some()))?;
        let directory = DataDirectory::open_with(root, &journal, &options, &SystemClock, &SystemRandom)?;
        let failed = |source| DirectoryError::Io { path: root.to_path_buf(), source };
        let store_options = StoreOptions {
            journal: JournalOptions::default(),
            mapped_segments_max: limits::MAPPED_SEGMENTS_MAX,
            unreadable: directory.unreadable_files().map_err(failed)?,
            power_lost: directory.shutdown() == Shutdown::PowerLost,
            // No callback is needed: whoever waits for the journal receives its errors.
            on_failure: Arc::new(|_| ()),
        };
        let store = Store::open_for_recovery(Arc::clone(directory.disk()), &store_options, &SystemRandom)
            .map_err(|error| CliError::Store(error.into()))?;
        Ok(Self { directory, store })
    }

    pub(super) fn identity(&self) -> Identity {
        self.directory.identity()
    }

    /// Returns all Raft groups, starting with the metadata group. Each comes with its log position and
    /// voters, or with the reason why it cannot be read.
    pub(super) fn groups(&self) -> Vec<(Arc<RaftLog>, Result<LogSummary, String>)> {
        let mut ids = self.store.groups();
        ids.sort_by_key(|id| (*id != RaftGroupId::Metadata, *id));
        let logs = ids.into_iter().filter_map(|id| self.store.group(id));
        logs.map(|log| {
            let stands = match log.quarantine() {
                Some(reason) => Err(reason.to_owned()),
                None => summarize_log(&log).map_err(|error| error.to_string()),
            };
            (log, stands)
        })
        .collect()
    }

    /// Restores the cluster metadata from the snapshot and all later entries.
    ///
    /// # Errors
    /// Returns an error if the node has no metadata, or if this version cannot read it.
    pub(super) fn metadata(&self) -> Result<MetadataImage, CliError> {
        let Some(log) = self.store.group(RaftGroupId::Metadata) else {
            return Err(not_recoverable("it has no copy of the cluster's metadata"));
        };
        let (_, state) = log.snapshot();
        let mut state = match state.is_empty() {
            true => MetadataState::default(),
            false => MetadataState::restore(&state).map_err(not_recoverable)?,
        };
        for command in summarize_log(&log).map_err(not_recoverable)?.commands {
            state.apply_encoded(&command).map_err(not_recoverable)?;
        }
        Ok(state.image().clone())
    }

    /// Returns an error if the node cannot be recovered. Changes nothing.
    pub(super) fn check(&self) -> Result<(), CliError> {
        if let Some(reason) = self.store.quarantine() {
            return Err(CliError::NotRecoverable { reason: reason.to_owned() });
        }
        let metadata = self.metadata()?;
        if metadata.cluster().is_none() {
            let reason = "it never received the cluster's metadata".to_owned();
            return Err(CliError::NotRecoverable { reason });
        }
        Ok(())
    }

    /// Makes the node the only voter in each of its Raft groups. The new cluster gets the id `fresh`, or the id
    /// chosen by an earlier recovery that was interrupted.
    pub(super) async fn recover(
        &mut self,
        fresh: ClusterId,
        now: TimestampMs,
    ) -> Result<RecoveryRecord, CliError> {
        let Identity { node, incarnation, cluster: was, .. } = self.identity();
        let metadata_id = self.metadata()?.cluster().map_or(was, |cluster| cluster.id);
        let root = self.directory.root().to_path_buf();
        let failed = |source| DirectoryError::Io { path: root.clone(), source };
        let record = self.directory.begin_recovery(fresh, now).map_err(failed)?;
        let recovery = Recovery { was: metadata_id, node, at: record.at };
        let command = MetadataCommand::ClusterRecovered { recovery, cluster: record.cluster }.encode();
        let member = Member { node, incarnation };
        for (log, stands) in self.groups() {
            // Corrupt groups stay out of service. Empty groups have nothing to recover.
            if stands.is_ok_and(|stands| stands.last.is_some()) {
                let commands = if log.id() == RaftGroupId::Metadata {
                    vec![command.clone()]
                } else {
                    PartitionCommand::after_recovery(&log)
                };
                make_sole_voter(&log, member, commands).await.map_err(not_recoverable)?;
            }
        }
        self.store.checkpoint().await.map_err(not_recoverable)?;
        self.directory.finish_recovery().map_err(failed)?;
        Ok(record)
    }

    /// Prepares a snapshot of this node's disk to go on together with snapshots of all other nodes.
    pub(super) async fn accept_snapshot(&self) -> Result<(), CliError> {
        if let Some(reason) = self.store.quarantine() {
            return Err(not_recoverable(reason));
        }
        put_in_doubt(&self.store, self.identity().node, self.directory.epoch())
            .await
            .map_err(not_recoverable)?;
        let path = self.directory.root().to_path_buf();
        old_copy::accept_all(&**self.directory.disk())
            .map_err(|source| DirectoryError::Io { path, source }.into())
    }

    /// Closes the store and marks the shutdown as clean.
    pub(super) async fn close(self) -> Result<(), CliError> {
        if self.store.quarantine().is_some() {
            return Ok(());
        }
        let closed = self.store.close().await;
        closed.map_err(not_recoverable)?;
        // Do not mark the shutdown as clean after a power loss. Otherwise, the next start would not detect the
        // power loss.
        if self.directory.shutdown() != Shutdown::PowerLost {
            let path = self.directory.root().to_path_buf();
            self.directory.mark_clean().map_err(|source| DirectoryError::Io { path, source })?;
        }
        Ok(())
    }
}

fn not_recoverable(reason: impl ToString) -> CliError {
    CliError::NotRecoverable { reason: reason.to_string() }
}
