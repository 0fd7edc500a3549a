//! A node's data directory: the node and cluster it belongs to, its lock, and the state left by the previous
//! process.
//!
//! ```text
//! highwater-data/
//! ├── identity        format version, cluster, node and incarnation
//! ├── birth           seed addresses from `highwater cluster init`, if any
//! ├── recovery        record of the last `highwater recover --unsafe`, if any
//! ├── boot            shutdown state of the last process, with its boot id and mount
//! ├── lock            locked by the running process; contains its pid
//! ├── paths           where the journal directory was at the last start, if there is one
//! ├── peers           how far the other nodes' journals have come
//! ├── time            a recent time that the nodes agreed on
//! ├── reserve         disk space that is kept for the next start
//! ├── journal/        write-ahead journal shared by all Raft groups
//! ├── checkpoint/     state of all Raft groups as of the last checkpoint; inodes that are kept like the reserve
//! ├── topics/         segments and indexes, by topic id and partition
//! └── quarantine/     markers for files that caused a SIGBUS, and data of earlier incarnations
//! ```
//!
//! The journal can be in a directory of its own (see [`JournalPlace`]). This module never interprets journal or segment
//! files.
//!
//! `create.rs` writes `identity` last, and `is_data_directory.rs` refuses foreign files. Therefore:
//! - If `identity` exists, so do the four subdirectories, unless an operator deleted one.
//! - If `identity` is missing, nothing is written to the directory unless it is empty or its creation was
//!   interrupted.
//! - A data directory is never created over existing data.

mod checksummed_text;
mod create;
mod detect_power_loss;
mod error;
mod identity;
mod is_data_directory;
mod journal_owner;
mod journal_place;
pub mod last_time;
pub mod layout;
mod lock;
mod move_journal;
pub mod old_copy;
mod replace_incarnation;
pub mod reserve;
pub mod scrub_progress;
pub mod set_aside;
mod unsafe_recovery;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_types::{Clock, ClusterId, NodeId, ProcessEpoch, Random, TimestampMs};

use crate::disk::{Disk, RealDisk, sigbus};
use is_data_directory::{DirectoryState, classify};
use lock::DirectoryLock;

pub use detect_power_loss::{Shutdown, revoke_boot_record};
pub(crate) use error::START_EMPTY;
pub use error::{DirectoryError, JournalProblem};
pub use identity::{FORMAT_VERSION, Identity, PairId};
pub use journal_place::{JournalDirectory, JournalPlace, disk_for_inspection};
pub use lock::locked_by;
pub use unsafe_recovery::RecoveryRecord;

/// Options for opening or creating a data directory.
#[derive(Debug, Clone)]
pub struct DirectoryOptions {
    /// Node that opens the directory.
    pub node: NodeId,
    /// Cluster that the directory must belong to. `None` accepts any cluster, and gives a new directory a new
    /// cluster id.
    pub cluster: Option<ClusterId>,
    /// Whether the node bootstraps `cluster` when it creates the directory. Ignored if `cluster` is `None`,
    /// because the node then always bootstraps a new cluster.
    pub founds_cluster: bool,
    /// Seed addresses of nodes in `cluster`. They are stored when the directory is created.
    pub seeds: Vec<String>,
    /// Whether the directory is opened by `highwater recover --unsafe`. Only this command can open a directory
    /// whose recovery was interrupted.
    pub for_recovery: bool,
}

impl DirectoryOptions {
    /// Creates the options for a node that joins `cluster` or already belongs to it.
    pub fn new(node: NodeId, cluster: Option<ClusterId>) -> Self {
        Self { node, cluster, founds_cluster: false, seeds: Vec::new(), for_recovery: false }
    }
}

/// An open data directory, locked against other processes until dropped.
pub struct DataDirectory {
    disk: Arc<dyn Disk>,
    root: PathBuf,
    identity: Identity,
    shutdown: Shutdown,
    epoch: ProcessEpoch,
    is_new: bool,
    seeds: Vec<String>,
    recovery: Option<RecoveryRecord>,
    _locks: Vec<DirectoryLock>,
}

impl DataDirectory {
    /// Opens the data directory at `root`, creating it if it is missing or empty. Also installs a SIGBUS
    /// handler: when a mapped page cannot be read, the process writes a marker for the file to `quarantine/`
    /// and exits.
    ///
    /// # Errors
    /// Returns an error if the directory contains foreign files, is corrupt, was written by a newer version,
    /// belongs to another node or cluster, is in use, or is not writable.
    pub fn open(
        root: &Path,
        options: &DirectoryOptions,
        clock: &dyn Clock,
        random: &dyn Random,
    ) -> Result<Self, DirectoryError> {
        Self::open_with(root, &JournalPlace::Inside, options, clock, random)
    }

    /// Like [`DataDirectory::open`], with the journal in this place. Moves it there if necessary.
    ///
    /// # Errors
    /// Also returns an error if the journal directory is missing, in use, or belongs to another data directory.
    pub fn open_with(
        root: &Path,
        journal: &JournalPlace,
        options: &DirectoryOptions,
        clock: &dyn Clock,
        random: &dyn Random,
    ) -> Result<Self, DirectoryError> {
        let failed = |source| DirectoryError::from_io(root, source);
        let disk = RealDisk::new(root.to_path_buf());
        // Reject a foreign directory before creating a lock file in it. `open_locked` classifies the
        // directory again, because another process may initialize it before this process gets the lock.
        classify(&disk, root)?;
        journal.check(&disk, root)?;
        disk.create_dir_all(Path::new("")).map_err(failed)?;
        let mut locks = vec![DirectoryLock::take(root)?];
        locks.extend(journal.lock()?);
        let directory =
            Self::open_locked(Arc::new(disk.clone()), locks, root, journal, options, clock, random)?;
        disk.mark_unreadable_segments(Path::new(layout::QUARANTINE)).map_err(failed)?;
        Ok(directory)
    }

    /// Returns whether the root of `disk` is already a data directory. If not, a data directory can be created
    /// there. Changes nothing.
    ///
    /// # Errors
    /// Returns an error if the root contains foreign files, is corrupt, or was written by a newer version.
    pub fn exists(disk: &dyn Disk, root: &Path) -> Result<bool, DirectoryError> {
        Ok(classify(disk, root)? == DirectoryState::Initialized && Identity::read(disk, root)?.is_some())
    }

    /// Opens the data directory at the root of `disk` without locking it. Intended for simulated disks.
    /// `root` is used only in messages.
    ///
    /// # Errors
    /// Same as [`DataDirectory::open`].
    pub fn open_on(
        disk: Arc<dyn Disk>,
        root: &Path,
        options: &DirectoryOptions,
        clock: &dyn Clock,
        random: &dyn Random,
    ) -> Result<Self, DirectoryError> {
        Self::open_on_with(disk, root, &JournalPlace::Inside, options, clock, random)
    }

    /// Like [`DataDirectory::open_on`], with the journal in this place.
    ///
    /// # Errors
    /// Same as [`DataDirectory::open_with`].
    pub fn open_on_with(
        disk: Arc<dyn Disk>,
        root: &Path,
        journal: &JournalPlace,
        options: &DirectoryOptions,
        clock: &dyn Clock,
        random: &dyn Random,
    ) -> Result<Self, DirectoryError> {
        Self::open_locked(disk, Vec::new(), root, journal, options, clock, random)
    }

    fn open_locked(
        disk: Arc<dyn Disk>,
        locks: Vec<DirectoryLock>,
        root: &Path,
        journal: &JournalPlace,
        options: &DirectoryOptions,
        clock: &dyn Clock,
        random: &dyn Random,
    ) -> Result<Self, DirectoryError> {
        let failed = |source| DirectoryError::from_io(root, source);
        let is_new = classify(&*disk, root)? == DirectoryState::Uninitialized;
        journal.check(&*disk, root)?;
        let identity = if is_new {
            create::create(&*disk, options, clock, random).map_err(failed)?
        } else {
            let identity =
                Identity::read(&*disk, root)?.ok_or_else(|| failed(io::ErrorKind::NotFound.into()))?;
            identity.check(root, options)?;
            journal.check_age(&*disk, identity)?;
            let whole = journal.attach(&disk, identity);
            let identity = replace_incarnation::finish(&*whole, identity).map_err(failed)?;
            create::check_subdirectories(&*whole, root)?;
            // If the creation was interrupted right after the identity file was renamed into place, the file's
            // name may not be durable yet, so sync the directory.
            disk.sync_dir(Path::new("")).map_err(failed)?;
            identity
        };
        let recovery = RecoveryRecord::read(&*disk).map_err(failed)?;
        if !options.for_recovery && recovery.as_ref().is_some_and(|recovery| !recovery.is_finished) {
            return Err(DirectoryError::RecoveryCutShort { path: root.to_path_buf() });
        }
        let identity = move_journal::settle(journal, &*disk, root, identity, random)?;
        let disk = journal.attach(&disk, identity);
        let seeds = create::read_seeds(&*disk).map_err(failed)?;
        let (shutdown, epoch) = detect_power_loss::begin(&*disk, is_new, clock.now()).map_err(failed)?;
        Ok(Self {
            disk,
            root: root.to_path_buf(),
            identity,
            shutdown,
            epoch,
            is_new,
            seeds,
            recovery,
            _locks: locks,
        })
    }

    /// Returns the disk rooted at this directory. It includes the journal, wherever that is.
    pub fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    /// Returns the path of the directory.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Returns the node and cluster that the directory belongs to.
    pub fn identity(&self) -> Identity {
        self.identity
    }

    /// Returns how the previous process shut down.
    pub fn shutdown(&self) -> Shutdown {
        self.shutdown
    }

    /// Returns the epoch of this process, which is higher than that of any earlier process that used this
    /// directory.
    pub fn epoch(&self) -> ProcessEpoch {
        self.epoch
    }

    /// Returns whether this process created the directory.
    ///
    /// Do not use this to decide whether the directory still needs to be set up: after a crash during the
    /// setup, the next process gets `false`. Check the directory's contents instead.
    pub fn is_new(&self) -> bool {
        self.is_new
    }

    /// Returns the seed addresses stored when the directory was created.
    pub fn seeds(&self) -> &[String] {
        &self.seeds
    }

    /// Returns the record of the last `highwater recover --unsafe` on this directory, if any.
    pub fn recovery(&self) -> Option<&RecoveryRecord> {
        self.recovery.as_ref()
    }

    /// Begins an unsafe recovery, which makes this node the only voter of its Raft groups and gives the cluster
    /// the new id `fresh`. If an earlier recovery was interrupted, this call resumes it and keeps its cluster
    /// id.
    ///
    /// The record of the recovery is durable on return. Until [`DataDirectory::finish_recovery`] is called, a
    /// normal open fails with [`DirectoryError::RecoveryCutShort`].
    pub fn begin_recovery(&mut self, fresh: ClusterId, at: TimestampMs) -> io::Result<RecoveryRecord> {
        let record = RecoveryRecord::begin(self.recovery.as_ref(), self.identity.cluster, fresh, at);
        record.write(&*self.disk)?;
        self.recovery = Some(record.clone());
        Ok(record)
    }

    /// Completes the recovery by writing the new cluster id to the identity file. Call this only after all
    /// other changes made by the recovery are durable.
    pub fn finish_recovery(&mut self) -> io::Result<()> {
        let Some(record) = &mut self.recovery else { return Ok(()) };
        old_copy::unmark(&*self.disk)?;
        let identity = Identity { cluster: record.cluster, ..self.identity };
        identity.write(&*self.disk)?;
        self.identity = identity;
        let finished = RecoveryRecord { is_finished: true, ..record.clone() };
        finished.write(&*self.disk)?;
        *record = finished;
        Ok(())
    }

    /// Returns the files that have a marker in `quarantine/` because a mapped page could not be read. The
    /// paths are sorted and relative to the root.
    pub fn unreadable_files(&self) -> io::Result<Vec<PathBuf>> {
        let names = self.disk.list(Path::new(layout::QUARANTINE))?;
        let markers = names.iter().filter(|name| !replace_incarnation::is_old_data(name));
        Ok(markers.map(|marker| sigbus::marked_path(marker)).collect())
    }

    /// Gives the node a new incarnation and moves its data to `quarantine/`. Use this if the node may have lost
    /// data that the other nodes together still have. Stop everything that uses the stored data before you call
    /// this.
    ///
    /// Returns the path of the moved data, relative to the root. The move is durable on return. If the process
    /// dies during the move, the next start completes it.
    pub fn replace_incarnation(&mut self, clock: &dyn Clock, random: &dyn Random) -> io::Result<PathBuf> {
        let (identity, old_data) = replace_incarnation::begin(&*self.disk, self.identity, clock, random)?;
        self.identity = identity;
        for file in self.unreadable_files()? {
            self.clear_unreadable(&file)?;
        }
        Ok(old_data)
    }

    /// Removes the marker of a repaired or deleted file. The removal is durable on return.
    pub fn clear_unreadable(&self, path: &Path) -> io::Result<()> {
        clear_unreadable(&*self.disk, path)
    }

    /// Records that the recovery from [`Shutdown::PowerLost`] is complete. Call this once all recovered data is
    /// durable. Until then, every start reports `PowerLost`.
    pub fn mark_recovered(&self) -> io::Result<()> {
        detect_power_loss::write(&*self.disk, detect_power_loss::State::Open, self.epoch)
    }

    /// Marks the shutdown as clean. Call this last, once everything written by the process has been synced,
    /// and never after a failed sync.
    pub fn mark_clean(&self) -> io::Result<()> {
        detect_power_loss::write(&*self.disk, detect_power_loss::State::Clean, self.epoch)
    }
}

/// Like [`DataDirectory::clear_unreadable`], for callers that only have the disk.
pub(crate) fn clear_unreadable(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    let directory = Path::new(layout::QUARANTINE);
    disk.remove_file(&directory.join(sigbus::marker_name(path)))?;
    disk.sync_dir(directory)
}

impl std::fmt::Debug for DataDirectory {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DataDirectory")
            .field("root", &self.root)
            .field("identity", &self.identity)
            .field("shutdown", &self.shutdown)
            .finish_non_exhaustive()
    }
}
