//! Offline verification of a partition's files: every batch frame, every checksum and every index entry.
//!
//! Files are streamed with pread, so they need not fit in memory. A bad sector is reported as a finding and
//! does not raise a signal (R7). Nothing is modified.

use std::collections::BTreeSet;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_types::{FilePosition, Offset, TimestampMs};

use super::batch_scanner::{BatchLocation, BatchScanner, ScannedBatch};
use super::byte_source::{ByteSource, FileSource};
use super::error::{Damage, SegmentError};
use super::extent::Extent;
use super::index_entry::{IndexChain, IndexEntry, OFFSET_ENTRY_BYTES, TIME_ENTRY_BYTES};
use super::manifest::SegmentManifest;
use super::open::{check_manifest, list};
use super::run_table::Run;
use super::segment_file::{INDEX, LOG, TIME_INDEX, file_name, parse_file_name};
use crate::disk::Disk;

/// A problem found during verification, with its location.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// Path of the file or directory.
    pub file: PathBuf,
    /// Position of the problem in the file.
    pub position: FilePosition,
    /// Kind of corruption.
    pub damage: Damage,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at position {}: {}", self.file.display(), self.position, self.damage)
    }
}

impl From<SegmentError> for Finding {
    /// Converts an error to a finding. Any error other than corruption becomes [`Damage::Unreadable`].
    fn from(error: SegmentError) -> Self {
        match error {
            SegmentError::Corrupt { file, position, damage } => Self { file, position, damage },
            SegmentError::Io { file, source, .. } => {
                let damage = Damage::Unreadable { reason: source.to_string() };
                Self { file, position: FilePosition::ZERO, damage }
            }
            other => {
                let damage = Damage::Unreadable { reason: other.to_string() };
                Self { file: PathBuf::new(), position: FilePosition::ZERO, damage }
            }
        }
    }
}

/// Verifies everything that `manifest` lists for the partition in `dir`. Ignores data written after the
/// manifest was captured, because the journal restores it. Without a manifest, verifies every segment file to
/// its end, and checks that the segments are contiguous.
///
/// Returns an empty list if there are no problems.
#[must_use]
pub fn verify_partition(disk: &Arc<dyn Disk>, dir: &Path, manifest: Option<&SegmentManifest>) -> Vec<Finding> {
    let mut check = Check { disk, dir, findings: Vec::new() };
    let names = match list(&**disk, dir) {
        Ok(names) => names,
        Err(error) => return vec![error.into()],
    };
    match manifest.map(|manifest| check_manifest(dir, manifest)) {
        Some(Ok((extents, runs))) => {
            let records = manifest.into_iter().flat_map(SegmentManifest::needed_segments);
            for (extent, record) in extents.iter().zip(records) {
                let own = runs.runs_in(extent.base);
                check.segment(extent.base, Some((extent, record.index_entries)), own);
            }
        }
        Some(Err(error)) => {
            check.findings.push(error.into());
            check.all_segments(&names);
        }
        None => check.all_segments(&names),
    }
    check.findings
}

/// A verification in progress.
struct Check<'a> {
    disk: &'a Arc<dyn Disk>,
    dir: &'a Path,
    findings: Vec<Finding>,
}

impl Check<'_> {
    /// Verifies every segment in the directory, without a manifest.
    fn all_segments(&mut self, names: &BTreeSet<String>) {
        let bases = names.iter().filter_map(|name| parse_file_name(name));
        let bases: Vec<Offset> =
            bases.filter(|(_, extension)| *extension == LOG).map(|(base, _)| base).collect();
        let mut due: Option<Offset> = None;
        for base in bases {
            if let Some(expected) = due.filter(|due| *due != base) {
                let damage = Damage::EndOffset { expected: base, found: expected };
                self.found(base, LOG, 0, damage);
            }
            due = self.segment(base, None, &[]);
        }
    }

    /// Verifies one segment and its indexes. Returns the offset after the last batch, or `None` if not all
    /// batches could be scanned.
    fn segment(&mut self, base: Offset, stated: Option<(&Extent, u32)>, runs: &[Run]) -> Option<Offset> {
        let extent = stated.map(|(extent, _)| extent);
        let end = extent.map(|extent| extent.next);
        let path = self.dir.join(file_name(base, LOG));
        let opened = self.disk.open(&path).and_then(|file| Ok((file.len()?, file)));
        let (length, file) = match opened {
            Ok(opened) => opened,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                self.found(base, LOG, 0, Damage::Missing);
                return None;
            }
            Err(source) => {
                self.findings.push(SegmentError::io("open", path, source).into());
                return None;
            }
        };
        if let Some(extent) = extent {
            self.length(extent, length);
        }
        let size = extent.map_or(length, |extent| extent.size.min(length));
        let mut index = IndexCheck::new(base, self.index_entries(base, stated.map(|(_, entries)| entries)));
        let source = FileSource::new(file, size);
        let mut scanner = BatchScanner::new(source, path, size, end, runs.to_vec(), BatchLocation::start(base));
        let outcome = self.walk(&mut scanner, &mut index);
        if let Some(position) = index.contradiction {
            self.found(base, INDEX, position, Damage::Index);
        }
        match outcome {
            Ok(()) => Some(scanner.at().offset),
            Err(error) => {
                // If the file is too short, this has already been reported. The scan then also fails at the end
                // of the file, but this is not a separate problem.
                let known = extent.is_some_and(|extent| length < extent.size);
                if !known {
                    self.findings.push(error.into());
                }
                None
            }
        }
    }

    /// Verifies all batches in a segment. Continues after a wrong checksum, but not after a corrupt frame.
    fn walk<S: ByteSource>(
        &mut self,
        scanner: &mut BatchScanner<S>,
        index: &mut IndexCheck,
    ) -> Result<(), SegmentError> {
        while let Some(batch) = scanner.next()? {
            match scanner.verify_checksum(&batch) {
                Err(error @ SegmentError::Corrupt { .. }) => {
                    self.findings.push(error.into());
                    // The timestamps of a corrupt batch may be wrong, so they cannot be used to check the
                    // index.
                    index.newest = None;
                }
                result => result?,
            }
            index.pass(&batch);
        }
        Ok(())
    }

    /// Checks a file's length against the manifest. An active segment may be longer than its durable size,
    /// but a sealed one must have exactly the recorded length.
    fn length(&mut self, extent: &Extent, actual: u64) {
        let expected = extent.size;
        if actual < expected {
            self.found(extent.base, LOG, actual, Damage::TooShort { expected, actual });
        } else if extent.sealed && actual > expected {
            self.found(extent.base, LOG, expected, Damage::TooLong { expected, actual });
        }
    }

    /// Reads the entries of both index files. With a manifest, ignores all entries after those recorded as
    /// durable, because later ones may be torn. Without a manifest, reads all valid entries.
    fn index_entries(&mut self, base: Offset, stated: Option<u32>) -> Vec<IndexEntry> {
        let offset = self.index_source(base, INDEX);
        let time = self.index_source(base, TIME_INDEX);
        let mut chain = IndexChain::new(base);
        let mut entries = Vec::new();
        let (Some(mut offset), Some(mut time)) = (offset, time) else {
            if stated.is_some_and(|stated| stated > 0) {
                self.found(base, INDEX, 0, Damage::Index);
            }
            return entries;
        };
        for number in 0..u64::from(stated.unwrap_or(u32::MAX)) {
            let at = number * OFFSET_ENTRY_BYTES as u64;
            let time_at = number * TIME_ENTRY_BYTES as u64;
            let entry = match (
                offset.bytes(at, OFFSET_ENTRY_BYTES).ok().and_then(<[u8]>::first_chunk),
                time.bytes(time_at, TIME_ENTRY_BYTES).ok().and_then(<[u8]>::first_chunk),
            ) {
                (Some(offset), Some(time)) => chain.decode(offset, time),
                // Without a manifest, the index ends where the shorter of the two files ends.
                _ if stated.is_none() => break,
                (None, _) => Err(INDEX),
                (_, None) => Err(TIME_INDEX),
            };
            match entry {
                Ok(entry) => entries.push(entry),
                Err(extension) => {
                    self.found(base, extension, at, Damage::Index);
                    break;
                }
            }
        }
        entries
    }

    fn index_source(&mut self, base: Offset, extension: &str) -> Option<FileSource> {
        let path = self.dir.join(file_name(base, extension));
        match self.disk.open(&path).and_then(|file| Ok((file.len()?, file))) {
            Ok((length, file)) => Some(FileSource::new(file, length)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(source) => {
                self.findings.push(SegmentError::io("open", path, source).into());
                None
            }
        }
    }

    fn found(&mut self, base: Offset, extension: &str, position: u64, damage: Damage) {
        let file = self.dir.join(file_name(base, extension));
        self.findings.push(Finding { file, position: FilePosition(position), damage });
    }
}

/// Checks index entries against scanned batches.
struct IndexCheck {
    base: Offset,
    entries: std::vec::IntoIter<IndexEntry>,
    due: Option<IndexEntry>,
    /// Largest timestamp so far, or `None` after a corrupt batch.
    newest: Option<TimestampMs>,
    passed: u64,
    /// Position, in the index file, of the first entry that contradicts the batches.
    contradiction: Option<u64>,
}

impl IndexCheck {
    fn new(base: Offset, entries: Vec<IndexEntry>) -> Self {
        let mut entries = entries.into_iter();
        let due = entries.next();
        Self { base, entries, due, newest: Some(TimestampMs::NONE), passed: 0, contradiction: None }
    }

    fn pass(&mut self, batch: &ScannedBatch) {
        if let Some(entry) = self.due.filter(|entry| u64::from(entry.position) <= batch.at.position) {
            let right = entry.floor(self.base) == batch.at
                && self.newest.is_none_or(|newest| entry.newest_before == newest);
            if !right {
                self.contradiction.get_or_insert(self.passed * OFFSET_ENTRY_BYTES as u64);
            }
            self.passed += 1;
            self.due = self.entries.next();
        }
        let newest = &mut self.newest;
        *newest = newest.map(|newest| newest.max(batch.header.max_timestamp));
    }
}
