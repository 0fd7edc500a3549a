//! The files of a keyed partition's index. Each is a *run*: the hash and the offset of every key in a range of offsets,
//! sorted.
//!
//! A run is derived from the log and never synced (R6). It proves that a key has no record only with pages whose
//! checksums match, so a file that is missing, torn or damaged causes an error, never a wrong answer. This crate does
//! not decide which runs exist, or whether they still describe the log.

mod lookup;
mod run_file;
mod run_writer;

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use highwater_storage::disk::is_transient;
use highwater_storage::history::Cleanliness;
use highwater_storage::{RaftLog, layout};
use highwater_types::{Offset, Term};
use siphasher::sip::SipHasher13;

pub use self::lookup::{Candidates, Direction, Lookup};
use self::run_file::{ReadAt, RunFile};
use self::run_writer::RunWriter;

/// A run stores offsets in 32 bits.
pub const RUN_OFFSETS_MAX: i64 = u32::MAX as i64;

/// Stands for a key in the index. Readers compare the real keys, so a collision only costs them time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyHash(u64);

/// A record in the index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyEntry {
    /// Of its key.
    pub hash: KeyHash,
    /// In its partition.
    pub offset: Offset,
}

/// The log that a run describes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RunSource {
    /// At most [`RUN_OFFSETS_MAX`].
    pub offsets: Range<Offset>,
    /// Of the last offset. A log that has lost its end and grown again has another term there.
    pub term: Term,
    /// What compaction had removed before the log was read.
    pub cleanliness: Cleanliness,
}

/// An immutable file of the index. Clones share it.
#[derive(Clone)]
pub struct KeyRun {
    file: Arc<RunFile>,
    /// The entries below this offset are not used any more.
    start: Offset,
}

impl KeyHash {
    /// The function is part of the file format.
    pub fn of(key: &[u8]) -> Self {
        Self(SipHasher13::new().hash(key))
    }
}

/// All functions with a log block on disk I/O.
impl KeyRun {
    /// Returns the intact runs of a replica, in order and without overlaps. Reads only the end of each file.
    ///
    /// # Errors
    /// Returns an error if the process has no file descriptor left.
    pub fn load_all(log: &RaftLog) -> io::Result<Vec<Self>> {
        let mut found = Vec::new();
        for name in names(log)? {
            match RunFile::open(log.disk(), folder(log).join(&name)) {
                Ok(file) => found.push(Self::of(file)),
                Err(error) if is_transient(&error) => return Err(error),
                Err(error) => tracing::debug!(group = %log.id(), name, %error, "an index file is left out"),
            }
        }
        // A crash can leave the result of a merge beside its parts.
        found.sort_by_key(|run| (run.start, Reverse(run.offsets().end)));
        let mut runs: Vec<Self> = Vec::new();
        for run in found {
            let covered = runs.last().map_or(Offset::ZERO, |last| last.offsets().end);
            runs.extend(run.starting_at(covered));
        }
        Ok(runs)
    }

    /// Writes the entries of all keys in `source.offsets`, which may be in any order.
    ///
    /// # Errors
    /// Returns an error if the disk fails or is nearly full, or if the replica has been removed.
    pub fn write(log: &RaftLog, source: RunSource, mut entries: Vec<KeyEntry>) -> io::Result<Self> {
        entries.sort_unstable();
        let mut writer = RunWriter::create(log, source, entries.len() as u64)?;
        entries.into_iter().try_for_each(|entry| writer.push(entry))?;
        writer.finish().map(Self::of)
    }

    /// Writes one run with the entries of adjacent ones.
    ///
    /// # Errors
    /// Like [`KeyRun::write`]. Also names the run that could not be read, if that was the cause.
    pub fn merge(log: &RaftLog, runs: &[Self]) -> Result<Self, (Option<Self>, io::Error)> {
        assert!(runs.windows(2).all(|pair| pair[0].offsets().end == pair[1].start), "the runs have a gap");
        let (first, last) = runs.first().zip(runs.last()).expect("a merge has runs");
        let least = |of: fn(&Cleanliness) -> Offset| {
            runs.iter().map(|run| of(&run.source().cleanliness)).min().unwrap_or_default()
        };
        let cleanliness = Cleanliness {
            clean_below: least(|it| it.clean_below),
            tombstones_from: least(|it| it.tombstones_from),
        };
        let source =
            RunSource { offsets: first.start..last.offsets().end, term: last.source().term, cleanliness };
        let blame = |index: usize| move |error| (Some(runs[index].clone()), error);
        let (mut readers, mut heads) = (Vec::new(), BinaryHeap::new());
        for (index, run) in runs.iter().enumerate() {
            let mut entries = run.file.entries(log.disk()).map_err(blame(index))?;
            heads.extend(entries.next().transpose().map_err(blame(index))?.map(|head| Reverse((head, index))));
            readers.push(entries);
        }
        let count = runs.iter().map(Self::entry_count).sum();
        let mut writer = RunWriter::create(log, source, count).map_err(|error| (None, error))?;
        while let Some(Reverse((entry, index))) = heads.pop() {
            if entry.offset >= runs[index].start {
                writer.push(entry).map_err(|error| (None, error))?;
            }
            let next = readers[index].next().transpose().map_err(blame(index))?;
            heads.extend(next.map(|next| Reverse((next, index))));
        }
        writer.finish().map(Self::of).map_err(|error| (None, error))
    }

    /// Deletes all files of the index but those of `kept`. No run may be written at the same time.
    ///
    /// # Errors
    /// Returns an error if the disk fails, or if the replica has been removed.
    pub fn remove_all_but(log: &RaftLog, kept: &[Self]) -> io::Result<()> {
        let paths = names(log)?.into_iter().map(|name| folder(log).join(name));
        paths
            .filter(|path| !kept.iter().any(|run| run.file.path == *path))
            .try_for_each(|path| log.history().unless_removed(|| log.disk().remove_file(&path)))
    }

    /// Returns the offsets that may have a wanted key, sorted. Each key has at most the lookup's limit.
    ///
    /// # Errors
    /// Returns an error if the file is missing or damaged.
    pub fn find(&self, log: &RaftLog, lookup: &Lookup) -> io::Result<Vec<Offset>> {
        let file = self.file.cached.open(log.disk(), &self.file.path)?;
        self.find_with(&|out, position| file.read_exact_at(out, position), lookup)
    }

    /// Like [`KeyRun::find`], for async workers. Returns `None` instead of waiting for the disk, and after any error.
    pub fn try_find(&self, lookup: &Lookup) -> Option<Vec<Offset>> {
        let read = |out: &mut [u8], position| match self.file.cached.try_read_exact_at(out, position) {
            true => Ok(()),
            false => Err(io::ErrorKind::WouldBlock.into()),
        };
        self.find_with(&read, lookup).ok()
    }

    /// Returns the offsets for which this run answers.
    pub fn offsets(&self) -> Range<Offset> {
        self.start..self.file.source.offsets.end
    }

    /// Returns the log that the whole file describes.
    pub fn source(&self) -> &RunSource {
        &self.file.source
    }

    /// Returns the number of entries in the whole file.
    pub fn entry_count(&self) -> u64 {
        self.file.entry_count
    }

    /// Returns whether both are parts of one file.
    pub fn shares_file_with(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.file, &other.file)
    }

    /// Leaves out the offsets below `start`. Returns `None` if no other is left.
    pub fn starting_at(self, start: Offset) -> Option<Self> {
        (start < self.offsets().end).then(|| Self { start: self.start.max(start), ..self })
    }

    fn find_with(&self, read: &ReadAt<'_>, lookup: &Lookup) -> io::Result<Vec<Offset>> {
        let Lookup { hashes, offsets, direction, limit } = lookup;
        let mut found = Vec::new();
        for &hash in hashes.iter() {
            let [from, below] =
                [offsets.start.max(self.start), offsets.end].map(|offset| KeyEntry { hash, offset });
            found.extend(self.file.find(read, from..below, *direction, *limit)?);
        }
        found.sort_unstable();
        Ok(found)
    }

    fn of(file: RunFile) -> Self {
        Self { start: file.source.offsets.start, file: Arc::new(file) }
    }
}

fn folder(log: &RaftLog) -> PathBuf {
    layout::group_directory(log.id()).join("keys")
}

/// A folder that cannot be listed counts as empty.
fn names(log: &RaftLog) -> io::Result<Vec<String>> {
    match log.disk().list(&folder(log)) {
        Err(error) if !is_transient(&error) => Ok(Vec::new()),
        names => names,
    }
}
