//! Where a node keeps its journal: in the data directory, or in a *journal directory* on another disk.
//!
//! ```text
//! journal directory/
//! ├── owner           the data directory that this journal belongs to
//! ├── lock, reserve   as in the data directory
//! ├── journal/        the journal; the data directory's `journal/` is empty
//! └── quarantine/     journals of earlier incarnations
//! ```
//!
//! The data directory's identity file and `owner` contain the same random pair id. Only the identity file decides
//! where the journal is. This file checks the two directories and changes neither; `move_journal.rs` changes them.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::error::{DirectoryError, JournalProblem};
use super::identity::Identity;
use super::journal_owner::{LastPaths, Owner, full_path};
use super::layout::{
    CHECKPOINT, EXTRA_RESERVE, JOURNAL, LOCK, LOST_AND_FOUND, OWNER, QUARANTINE, RESERVE, TEMPORARY_SUFFIX,
};
use super::lock::DirectoryLock;
use crate::checkpoint;
use crate::disk::{Disk, RealDisk, SplitDisk};
use crate::journal::file_name::{self, FileKind};

/// The path is stored on one line of a small text file.
const PATH_BYTES_MAX: usize = 1024;

/// Where the journal is to be. Opening the data directory moves it there.
#[derive(Clone)]
pub enum JournalPlace {
    /// In the data directory. A journal that is elsewhere stays there, and the start is refused.
    Inside,
    /// In this directory.
    Outside(JournalDirectory),
    /// In the data directory, after it has been fetched from this directory.
    Returning(JournalDirectory),
}

/// A directory for the journal outside the data directory.
#[derive(Clone)]
pub struct JournalDirectory {
    /// Disk whose root is the directory.
    pub disk: Arc<dyn Disk>,
    /// Absolute path of the directory.
    pub path: PathBuf,
}

impl JournalPlace {
    /// Interprets the setting `data.journal_dir` for the data directory at `root`. The data directory's own path brings
    /// the journal back. Changes nothing.
    ///
    /// # Errors
    /// Returns an error if the path is unsuitable, or if it is unknown where the journal would return from.
    pub fn of_setting(root: &Path, setting: Option<&Path>) -> Result<Self, DirectoryError> {
        let Some(setting) = setting else { return Ok(Self::Inside) };
        let (path, full_root) = (full_path(setting), full_path(root));
        if path == full_root {
            let data = RealDisk::new(root.to_path_buf());
            if Identity::read(&data, root)?.is_none_or(|identity| identity.journal.is_none()) {
                return Ok(Self::Inside);
            }
            // A copy of a data directory must not take the journal away from the original.
            return match LastPaths::read(&data).filter(|last| last.has_data(&full_root)) {
                Some(last) => Ok(Self::Returning(JournalDirectory::at(last.journal))),
                None => Err(journal_elsewhere(&data, root)),
            };
        }
        let is_plain = path.to_str().is_some_and(|text| text.len() <= PATH_BYTES_MAX && !text.contains('\n'));
        if !is_plain || path.starts_with(&full_root) || full_root.starts_with(&path) {
            return Err(DirectoryError::Journal { path, problem: JournalProblem::UnsuitablePath });
        }
        Ok(Self::Outside(JournalDirectory::at(path)))
    }

    /// Checks that the data directory on `data`, which need not exist yet, may use this place. Changes nothing.
    ///
    /// # Errors
    /// Returns an error if the journal is elsewhere, or if the journal directory is missing or belongs to another.
    pub fn check(&self, data: &dyn Disk, root: &Path) -> Result<(), DirectoryError> {
        let identity = Identity::read(data, root)?;
        match (self, identity.and_then(|identity| identity.journal)) {
            (Self::Inside, Some(_)) => Err(journal_elsewhere(data, root)),
            (Self::Inside | Self::Returning(_), None) => Ok(()),
            (Self::Outside(directory) | Self::Returning(directory), _) => {
                directory.check(data, identity).map_err(|problem| directory.error(problem))
            }
        }
    }

    /// Locks the journal directory, if there is one.
    pub(super) fn lock(&self) -> Result<Option<DirectoryLock>, DirectoryError> {
        let (Self::Outside(directory) | Self::Returning(directory)) = self else { return Ok(None) };
        DirectoryLock::take(&directory.path).map(Some).map_err(|error| match error {
            DirectoryError::Locked { pid, .. } => directory.error(JournalProblem::Locked { pid }),
            DirectoryError::NotWritable { source, .. } | DirectoryError::Io { source, .. } => {
                directory.error(source.into())
            }
            other => other,
        })
    }

    /// Refuses a journal directory without the file in which the replay begins. Each start begins a new file, so this
    /// recognizes every copy from before the last start. Call this under the lock, because checkpoints recycle files.
    pub(super) fn check_age(&self, data: &dyn Disk, identity: Identity) -> Result<(), DirectoryError> {
        let (Self::Outside(directory) | Self::Returning(directory)) = self else { return Ok(()) };
        if identity.journal.is_none() || identity.replaces.is_some() {
            return Ok(());
        }
        // The store reports an unreadable checkpoint.
        let base = checkpoint::read(data, Path::new(CHECKPOINT)).ok().flatten();
        let Some(from) = base.and_then(|base| base.replay_from) else { return Ok(()) };
        let file = file_name::live_path(Path::new(JOURNAL), from.generation);
        match directory.disk.exists(&file) {
            Ok(true) => Ok(()),
            Ok(false) => Err(directory.error(JournalProblem::OtherAge { file })),
            Err(source) => Err(directory.error(source.into())),
        }
    }

    /// Returns the disk with all files of the node, including the journal where `identity` says that it is.
    pub(super) fn attach(&self, data: &Arc<dyn Disk>, identity: Identity) -> Arc<dyn Disk> {
        match self {
            Self::Outside(directory) | Self::Returning(directory) if identity.journal.is_some() => {
                Arc::new(SplitDisk::new(Arc::clone(data), Arc::clone(&directory.disk), JOURNAL))
            }
            _ => Arc::clone(data),
        }
    }
}

impl JournalDirectory {
    fn at(path: PathBuf) -> Self {
        Self { disk: Arc::new(RealDisk::new(path.clone())), path }
    }

    pub(super) fn error(&self, problem: JournalProblem) -> DirectoryError {
        DirectoryError::Journal { path: self.path.clone(), problem }
    }

    fn check(&self, data: &dyn Disk, identity: Option<Identity>) -> Result<(), JournalProblem> {
        let pair = identity.and_then(|identity| identity.journal);
        let Some(owner) = Owner::read(&*self.disk)? else {
            return if pair.is_some() { Err(JournalProblem::Missing) } else { self.check_unused() };
        };
        let is_own = match pair {
            Some(pair) => pair == owner.pair,
            // Once the move is over, only an old copy of the data directory has this incarnation and no pair id.
            None => {
                owner.is_moving && identity.is_some_and(|identity| identity.incarnation == owner.incarnation)
            }
        };
        if !is_own {
            let Owner { node, cluster, .. } = owner;
            return Err(match identity {
                Some(_) => JournalProblem::OtherOwner { node, cluster },
                None => JournalProblem::DataMissing { node, cluster },
            });
        }
        let is_live = |name: &String| matches!(file_name::classify(name), FileKind::Live(_));
        if !owner.is_moving && journal_names(data)?.iter().any(is_live) {
            return Err(JournalProblem::SecondJournal);
        }
        Ok(())
    }

    /// The directory is never created, so that a path on a disk that is not mounted is noticed on the first start too.
    fn check_unused(&self) -> Result<(), JournalProblem> {
        let names = match self.disk.list(Path::new("")) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(JournalProblem::NotCreated),
            names => names?,
        };
        let is_leftover = |name: &str| {
            [LOCK, LOST_AND_FOUND, RESERVE, EXTRA_RESERVE, QUARANTINE, JOURNAL].contains(&name)
                || name.strip_suffix(TEMPORARY_SUFFIX) == Some(OWNER)
        };
        let inside = journal_names(&*self.disk)?.into_iter().map(|name| format!("{JOURNAL}/{name}"));
        match names.into_iter().filter(|name| !is_leftover(name)).chain(inside).next() {
            Some(found) => Err(JournalProblem::NotEmpty { found }),
            None => Ok(()),
        }
    }
}

/// Returns the files of the data directory at `root` for reading, with the journal where the node last had it. Takes no
/// lock and changes nothing.
///
/// # Errors
/// Returns an error if the journal directory is missing or belongs to another.
pub fn disk_for_inspection(root: &Path) -> Result<Arc<dyn Disk>, DirectoryError> {
    let data: Arc<dyn Disk> = Arc::new(RealDisk::new(root.to_path_buf()));
    // The inspection itself reports a missing or damaged identity.
    let identity = Identity::read(&*data, root).ok().flatten();
    let Some(identity) = identity.filter(|identity| identity.journal.is_some()) else { return Ok(data) };
    let last = LastPaths::read(&*data).ok_or_else(|| journal_elsewhere(&*data, root))?;
    let place = JournalPlace::Outside(JournalDirectory::at(last.journal));
    place.check(&*data, root)?;
    Ok(place.attach(&data, identity))
}

/// Lists `journal/`, which may be missing.
pub(super) fn journal_names(disk: &dyn Disk) -> io::Result<Vec<String>> {
    match disk.list(Path::new(JOURNAL)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        names => names,
    }
}

fn journal_elsewhere(data: &dyn Disk, root: &Path) -> DirectoryError {
    let last = LastPaths::read(data).map(|last| last.journal);
    DirectoryError::JournalElsewhere { path: root.to_path_buf(), last }
}
