//! Opens a store. Runs recovery, starts a new journal file and writes a checkpoint. The next recovery then has
//! to replay only this file and later ones. The store cannot be used before the checkpoint is durable.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_types::{Gather as _, Histogram, RaftGroupId, Random, limits, mutant};
use parking_lot::{Mutex, RwLock};

use super::group_lifecycle::delete_group_data;
use super::metrics::CHECKPOINT_FIRST_US;
use super::recovery::{Recovered, recover};
use super::rewrite_tail::rewrite_tail;
use super::take_checkpoint::{Checkpoints, assemble, sync_logs};
use super::{OnFailure, OpenError, Store};
use crate::checkpoint::{self, Checkpoint};
use crate::directory;
use crate::directory::old_copy::{self, PeerJournals};
use crate::disk::{Disk, DiskThreads};
use crate::journal::{Journal, JournalOptions, Position, Progress, RecoveryFile, ResumePoint};
use crate::layout;
use crate::raft_log::{InitialState, RaftLog, Services};
use crate::segment::DiskShare;
use crate::segment::{KeptFiles, MapBudget, SegmentedLog};

/// Options for opening a store.
#[derive(Clone)]
pub struct StoreOptions {
    /// Size limits for the journal.
    pub journal: JournalOptions,
    /// Maximum number of segments that are memory-mapped concurrently.
    pub mapped_segments_max: usize,
    /// Files with sectors that an earlier process could not read
    /// ([`unreadable_files`](crate::directory::DataDirectory::unreadable_files)). Their segments are marked
    /// corrupt (R7).
    pub unreadable: Vec<PathBuf>,
    /// Whether there may have been a power loss since the store was last open. If so, replicas with
    /// `durability=memory` might be missing acknowledged entries (R20).
    pub power_lost: bool,
    /// Called once if the journal fails.
    pub on_failure: OnFailure,
}

impl Store {
    /// Opens the store in the root directory of the disk. If that directory is empty, creates the store.
    ///
    /// Blocks during recovery, which reads the journal and the batches to which it points. On a simulated disk, this must
    /// be called within a tokio runtime. If the journal is corrupt or an old copy, the store is read-only (see
    /// [`Store::quarantine`]).
    ///
    /// # Errors
    /// Returns an error if the store cannot be opened (see [`OpenError`]).
    pub fn open(
        disk: Arc<dyn Disk>,
        options: &StoreOptions,
        random: &dyn Random,
    ) -> Result<Arc<Self>, OpenError> {
        let is_old_copy = old_copy::is_marked(&*disk).map_err(OpenError::io("reading the data directory"))?;
        Self::open_as(is_old_copy, disk, options, random)
    }

    /// Like [`Store::open`], but also accepts an old copy. After the loss of a majority, that may be all that is left.
    ///
    /// # Errors
    /// Same as [`Store::open`].
    pub fn open_for_recovery(
        disk: Arc<dyn Disk>,
        options: &StoreOptions,
        random: &dyn Random,
    ) -> Result<Arc<Self>, OpenError> {
        Self::open_as(false, disk, options, random)
    }

    fn open_as(
        is_old_copy: bool,
        disk: Arc<dyn Disk>,
        options: &StoreOptions,
        random: &dyn Random,
    ) -> Result<Arc<Self>, OpenError> {
        let opened = Self::recover(is_old_copy, Arc::clone(&disk), options, random);
        if opened.as_ref().is_err_and(OpenError::is_disk_failure) {
            directory::revoke_boot_record(&*disk);
        }
        opened
    }

    fn recover(
        is_old_copy: bool,
        disk: Arc<dyn Disk>,
        options: &StoreOptions,
        random: &dyn Random,
    ) -> Result<Arc<Self>, OpenError> {
        let journal_directory = PathBuf::from(layout::JOURNAL);
        for directory in [layout::JOURNAL, layout::CHECKPOINT, layout::TOPICS] {
            disk.create_dir_all(Path::new(directory)).map_err(OpenError::io("creating the data directory"))?;
        }
        // A killed process may have renamed a checkpoint without making that durable. This start relies on it (R28).
        disk.sync_dir(Path::new(layout::CHECKPOINT)).map_err(OpenError::io("syncing the checkpoint"))?;
        let base = match checkpoint::read(&*disk, Path::new(layout::CHECKPOINT))? {
            Some(checkpoint) => checkpoint,
            None => write_first_checkpoint(&*disk, &journal_directory, random)?,
        };
        let open_max = disk.open_files_max() / limits::OPEN_FILES_PER_SEGMENT;
        let maps = MapBudget::bounded(options.mapped_segments_max, open_max);
        let recovered = recover(&disk, &base, &journal_directory, &maps, options, is_old_copy)?;
        if let Some(corruption) = recovered.corruption.clone() {
            tracing::error!(
                %corruption,
                "the journal is damaged or outdated: the node is quarantined and serves only data that the \
                 checkpoint proves whole"
            );
            return Ok(Self::quarantined(disk, base.journal_id, maps, recovered, corruption));
        }
        Self::start(disk, options, maps, &base, recovered)
    }

    /// Creates a read-only store without a journal.
    fn quarantined(
        disk: Arc<dyn Disk>,
        journal_id: u64,
        maps: Arc<MapBudget>,
        recovered: Recovered,
        reason: String,
    ) -> Arc<Self> {
        let services = services_without_journal(disk);
        let groups = recovered.groups.into_iter().map(|mut initial| {
            initial.quarantine.get_or_insert_with(|| reason.clone());
            (initial.id, RaftLog::open(initial, services.clone()))
        });
        let groups = groups.gather();
        Arc::new(Self {
            recovered_lsn: None,
            peer_journals: PeerJournals::load(&*services.disk),
            last_time: directory::last_time::load(&*services.disk),
            services,
            journal_id,
            quarantine: Some(reason),
            maps,
            groups: RwLock::new(groups),
            removed: Mutex::default(),
            checkpoints: Arc::default(),
            checkpoint_us: Histogram::new(CHECKPOINT_FIRST_US),
        })
    }

    /// Rewrites the recovered tails of all logs to a new journal file. Takes a checkpoint, so that the next
    /// replay begins with this file. Then starts the journal.
    fn start(
        disk: Arc<dyn Disk>,
        options: &StoreOptions,
        maps: Arc<MapBudget>,
        base: &Checkpoint,
        mut recovered: Recovered,
    ) -> Result<Arc<Self>, OpenError> {
        let mut file = begin_journal_file(&disk, options.journal, base, &recovered)?;
        let kept_files = rewrite_tails(&disk, &mut file, &mut recovered.groups)?;
        let discard_kept = || kept_files.iter().try_for_each(|(segments, kept)| segments.discard_kept(kept));
        if mutant!(CutBeforeCopied) {
            discard_kept()?;
        }
        file.sync()?;
        let progress = file.progress();

        let services = services_without_journal(Arc::clone(&disk));
        let logs: Vec<Arc<RaftLog>> =
            recovered.groups.into_iter().map(|initial| RaftLog::open(initial, services.clone())).collect();
        let (checkpoint, replay_from) =
            write_next_checkpoint(&disk, base, &logs, &recovered.removed, &progress)?;

        maps.enforce();
        // Only now would another start find the copies instead of the pointers (R28).
        discard_kept()?;
        for id in &recovered.removed {
            delete_group_data(&*disk, *id).map_err(OpenError::io("deleting a removed partition's data"))?;
        }
        let journal = start_journal(file, disk, Arc::clone(&options.on_failure))?;
        let journal = services.journal.get_or_init(|| journal);
        journal.recycle_before(replay_from).map_err(OpenError::io("recycling the journal"))?;
        Ok(Arc::new(Self {
            recovered_lsn: Some(recovered.next_lsn - 1),
            peer_journals: PeerJournals::load(&*services.disk),
            last_time: directory::last_time::load(&*services.disk),
            services,
            journal_id: base.journal_id,
            quarantine: None,
            maps,
            groups: RwLock::new(logs.into_iter().map(|log| (log.id(), log)).gather()),
            removed: Mutex::default(),
            checkpoints: Arc::new(tokio::sync::Mutex::new(Checkpoints::new(checkpoint.sequence))),
            checkpoint_us: Histogram::new(CHECKPOINT_FIRST_US),
        }))
    }
}

fn services_without_journal(disk: Arc<dyn Disk>) -> Services {
    Services {
        threads: Arc::new(DiskThreads::new(&*disk)),
        disk_share: Arc::new(DiskShare::new(disk.total_bytes().unwrap_or(u64::MAX))),
        disk,
        journal_directory: PathBuf::from(layout::JOURNAL),
        journal: Arc::default(),
        refused_at: Arc::default(),
    }
}

/// Creates the file that follows the recovered ones.
fn begin_journal_file(
    disk: &Arc<dyn Disk>,
    options: JournalOptions,
    base: &Checkpoint,
    recovered: &Recovered,
) -> Result<RecoveryFile, OpenError> {
    let start = ResumePoint {
        journal_id: base.journal_id,
        generation: recovered.last_generation + 1,
        next_lsn: recovered.next_lsn,
        durable_lsn: recovered.durable_lsn,
    };
    // The journal must measure the free space of the disk that it is on.
    let journal_disk = Arc::clone(disk.journal_disk().unwrap_or(disk));
    RecoveryFile::begin(journal_disk, PathBuf::from(layout::JOURNAL), options, &start, &recovered.files)
        .map_err(OpenError::io("beginning a journal file"))
}

/// Returns the segment files that the old tails point into. They must stay until the next checkpoint is durable (R28).
fn rewrite_tails(
    disk: &Arc<dyn Disk>,
    file: &mut RecoveryFile,
    groups: &mut [InitialState],
) -> Result<Vec<(Arc<SegmentedLog>, KeptFiles)>, OpenError> {
    let mut kept_files = Vec::new();
    for initial in groups {
        let writable = initial.segments.clone().filter(|_| initial.quarantine.is_none());
        kept_files.extend(writable.map(|segments| (segments, std::mem::take(&mut initial.kept_files))));
        rewrite_tail(disk, Path::new(layout::JOURNAL), file, initial)?;
    }
    Ok(kept_files)
}

/// Returns the successor of `base`, which is durable, and the position at which its replay starts.
fn write_next_checkpoint(
    disk: &Arc<dyn Disk>,
    base: &Checkpoint,
    logs: &[Arc<RaftLog>],
    removed: &[RaftGroupId],
    progress: &Progress,
) -> Result<(Checkpoint, Position), OpenError> {
    let captured = logs.iter().map(|log| log.capture(progress)).collect();
    let (mut checkpoint, work, replay_from) = assemble(captured, removed, progress);
    checkpoint.sequence = base.sequence + 1;
    checkpoint.journal_id = base.journal_id;
    checkpoint.durable_lsn = progress.durable_lsn;
    sync_logs(disk, work, || true)?;
    checkpoint::write(&**disk, Path::new(layout::CHECKPOINT), &checkpoint)
        .map_err(OpenError::io("writing the checkpoint"))?;
    Ok((checkpoint, replay_from))
}

fn start_journal(file: RecoveryFile, disk: Arc<dyn Disk>, on_failure: OnFailure) -> Result<Journal, OpenError> {
    file.start_journal(Box::new(move |error| {
        // Revoke the boot record first, because `on_failure` terminates the process.
        directory::revoke_boot_record(&*disk);
        on_failure(error);
    }))
    .map_err(OpenError::io("starting the journal"))
}

/// Writes the first checkpoint into an empty directory. It contains the id of the new journal, which does not
/// exist yet. The checkpoint is durable on return.
fn write_first_checkpoint(
    disk: &dyn Disk,
    journal_directory: &Path,
    random: &dyn Random,
) -> Result<Checkpoint, OpenError> {
    for directory in [journal_directory, Path::new(layout::TOPICS)] {
        if !disk.list(directory).map_err(OpenError::io("listing the data directory"))?.is_empty() {
            return Err(OpenError::CheckpointMissing);
        }
    }
    let checkpoint = Checkpoint { journal_id: random.next_u64(), ..Checkpoint::default() };
    checkpoint::write(disk, Path::new(layout::CHECKPOINT), &checkpoint)
        .map_err(OpenError::io("writing the first checkpoint"))?;
    Ok(checkpoint)
}
