//! Replaces the file of a corrupt segment. Valid batches are copied from the corrupt file, and the rest are
//! fetched from other replicas.
//!
//! A committed batch has the same bytes and the same offset on every replica. Segment boundaries may differ
//! between replicas, so batches are requested by Raft index.
//!
//! ```text
//! create a new file ─▶ copy valid batches, add fetched ones ─▶ sync ─▶ verify the whole file
//!   ─▶ rename it over the corrupt file ─▶ publish the new segment ─▶ sync the directory
//! ```
//!
//! [`SegmentedLog::install_repair`] asserts that the new file is complete, and then keeps this order:
//! - The corrupt file is kept until the new file is complete and durable.
//! - Before the new file is published, it is read back and verified: checksums, offsets, and the terms and
//!   positions in the run table.
//! - After a crash, either the corrupt file or the complete new file exists. The next open removes an
//!   incomplete new file.
//! - Readers' slices of the corrupt file remain valid.

use std::io::{self, IoSlice};
use std::path::PathBuf;
use std::sync::Arc;

use highwater_types::{Offset, RaftIndex, Term};

use super::batch_scanner::{BatchLocation, BatchScanner};
use super::byte_source::FileSource;
use super::disk_space::no_space;
use super::error::{Damage, SegmentError};
use super::log_slices::IndexedBatch;
use super::segment_file::{Durable, LOG, Segment, file_name, remove_file};
use super::segment_view::SegmentView;
use super::segmented_log::SegmentedLog;
use crate::FreeSpace;
use crate::disk::{DiskFile, blocking_in_place, is_no_space};

/// Extension of the new file while it is incomplete.
const REPAIR: &str = "repair";

/// Returns whether `name` is the name of an unfinished repair file.
pub(super) fn is_repair_file(name: &str) -> bool {
    name.split_once('.').is_some_and(|(_, extension)| extension == REPAIR)
}

/// A repair in progress. If it is dropped before it is installed, the corrupt segment stays in use, and the
/// new file is deleted.
pub struct SegmentRepair {
    log: Arc<SegmentedLog>,
    view: SegmentView,
    fresh: Arc<dyn DiskFile>,
    fresh_path: PathBuf,
    /// The corrupt file, or `None` if it is missing.
    damaged: Option<Arc<dyn DiskFile>>,
    /// Location of the next batch to write.
    at: BatchLocation,
    supplied: u64,
    is_installed: bool,
}

/// Progress of a repair, which determines the caller's next step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RepairStep {
    /// This many bytes have been copied. Call [`SegmentRepair::copy`] again.
    Copied(u64),
    /// The next batch is corrupt. Fetch it and the following ones from another replica, then
    /// [supply](SegmentRepair::supply) them.
    Missing {
        /// Raft index of the corrupt batch.
        from: RaftIndex,
        /// Raft index after the segment's last batch.
        below: RaftIndex,
    },
    /// The new file is complete and can be [installed](SegmentedLog::install_repair).
    Complete,
}

/// Result of a repair.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RepairOutcome {
    /// The new file has replaced the corrupt one.
    Repaired {
        /// Size of the segment, in bytes.
        bytes: u64,
        /// Number of bytes fetched from other replicas.
        supplied: u64,
    },
    /// Retention removed the segment during the repair.
    SegmentRemoved,
}

impl SegmentedLog {
    /// Starts repairing the corrupt segment with the base offset `base`. Seals the segment first if it is
    /// active. Returns `None` if the segment is not marked corrupt, or if it cannot be sealed yet.
    /// Blocks on disk I/O.
    ///
    /// # Errors
    /// Returns [`SegmentError::NoSpace`], which is transient, if there is no space for a second file. Returns
    /// another error if the disk fails.
    pub fn repair(self: &Arc<Self>, base: Offset) -> Result<Option<SegmentRepair>, SegmentError> {
        let is_active = self.active().is_some_and(|active| active.extent.base == base);
        if is_active && !self.seal_active()? {
            return Ok(None);
        }
        let view = {
            let published = self.published.read();
            let found = published.segments.iter().find(|segment| segment.extent.base == base);
            let Some(found) = found.filter(|found| found.segment.damage().is_set() && found.extent.sealed)
            else {
                return Ok(None);
            };
            published.view(found)
        };
        self.check_free(view.extent.size, FreeSpace::AboveReserve)?;
        let fresh_path = self.dir.join(file_name(base, REPAIR));
        remove_file(&*self.disk, &fresh_path)?;
        self.disk
            .create_dir_all(&self.dir)
            .map_err(|source| SegmentError::creating("create directory", &self.dir, source))?;
        let fresh = self.disk.create(&fresh_path);
        let fresh = fresh.map_err(|source| SegmentError::creating("create", &fresh_path, source))?;
        let damaged = match self.disk.open(&view.segment.path(LOG)) {
            Ok(file) => Some(file),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(source) => return Err(SegmentError::io("open", view.segment.path(LOG), source)),
        };
        let at = BatchLocation::start(base);
        let log = Arc::clone(self);
        Ok(Some(SegmentRepair { log, view, fresh, fresh_path, damaged, at, supplied: 0, is_installed: false }))
    }

    /// Replaces the corrupt file with the repaired one, which is durable on return. The caller must ensure that
    /// no checkpoint is running. Blocks on disk I/O.
    ///
    /// # Errors
    /// Returns an error if the new file turns out to be corrupt, or if the disk fails. The corrupt file stays
    /// in use unless the new file has already replaced it. The process must exit only after a failed directory
    /// sync (R2).
    ///
    /// # Panics
    /// Panics if the repair is not [complete](RepairStep::Complete) or belongs to another log.
    pub fn install_repair(&self, mut repair: SegmentRepair) -> Result<RepairOutcome, SegmentError> {
        assert!(std::ptr::eq(self, &raw const *repair.log), "the repair belongs to another log");
        let extent = repair.view.extent;
        assert_eq!(repair.at.position, extent.size, "the repair is not complete");
        repair.fresh.sync_data().map_err(|source| SegmentError::io("sync", &repair.fresh_path, source))?;
        repair.check()?;
        let segment = Segment::new(
            Arc::clone(&self.disk),
            self.dir.clone(),
            extent.base,
            repair.view.segment.index_interval_bytes(),
            Arc::clone(&self.budget),
            Durable { size: extent.size, index_entries: 0 },
        );
        {
            let _writer = self.writer()?;
            if self.is_detached(&repair.view) {
                return Ok(RepairOutcome::SegmentRemoved);
            }
            let path = segment.path(LOG);
            let renamed = self.disk.rename(&repair.fresh_path, &path);
            renamed.map_err(|source| SegmentError::io("rename", &path, source))?;
            repair.is_installed = true;
            let mut published = self.published.write();
            let place = published.segments.iter_mut().find(|published| published.extent.base == extent.base);
            let place = place.expect("the writer's lock keeps the segment in the log");
            place.segment.close();
            place.segment = Arc::clone(&segment);
        }
        let synced = self.disk.sync_dir(&self.dir);
        synced.map_err(|source| SegmentError::io("sync directory", &self.dir, source))?;
        // Rebuild the index files. The old ones may be missing or may have been built from corrupt batches.
        segment.make_index(&extent, &repair.view.runs)?;
        Ok(RepairOutcome::Repaired { bytes: extent.size, supplied: repair.supplied })
    }
}

impl SegmentRepair {
    /// Copies valid batches from the corrupt file. Stops after about `bytes_max` bytes, or at the next
    /// corrupt batch. Blocks on disk I/O.
    ///
    /// # Errors
    /// Returns an error if the disk fails. Corruption is not an error.
    pub fn copy(&mut self, bytes_max: u64) -> Result<RepairStep, SegmentError> {
        let size = self.view.extent.size;
        if self.at.position >= size {
            return Ok(RepairStep::Complete);
        }
        let started_at = self.at.position;
        if let Some(file) = self.damaged.clone() {
            let mut scanner = self.scanner(file, self.at);
            while self.at.position < size && self.at.position - started_at < bytes_max {
                let whole = scanner.next().and_then(|batch| match batch {
                    Some(batch) => {
                        scanner.verify_checksum(&batch)?;
                        scanner.copy(&batch).map(Some)
                    }
                    None => Ok(None),
                });
                match whole {
                    Ok(Some(bytes)) => {
                        self.write(&[&bytes])?;
                        self.at = scanner.at();
                    }
                    Ok(None) => break,
                    Err(error) if error.is_damage() => break,
                    Err(error) => return Err(error),
                }
            }
        }
        let copied = self.at.position - started_at;
        if copied > 0 {
            return Ok(RepairStep::Copied(copied));
        }
        let ((from, _), below) = (self.wanted()?, self.below()?);
        Ok(RepairStep::Missing { from, below })
    }

    /// Adds batches fetched from another replica. Stops when the next batch can be copied from the corrupt
    /// file. Returns the number of bytes added. This number is 0 if the first fetched batch is not the missing
    /// one or is corrupt as well. Blocks on disk I/O.
    ///
    /// # Errors
    /// Returns an error if the disk fails.
    pub fn supply(&mut self, batches: &[IndexedBatch]) -> Result<u64, SegmentError> {
        let started_at = self.at.position;
        for supplied in batches {
            let size = supplied.batch.size_in_bytes() as u64;
            let fits = self.at.position + size <= self.view.extent.size
                && supplied.batch.base_offset() == self.at.offset
                && supplied.batch.next_offset() <= self.view.extent.next;
            let (index, term) = self.wanted()?;
            let is_wanted = supplied.index == index && supplied.batch.partition_leader_epoch() == term.into();
            if !fits || !is_wanted || supplied.batch.verify().is_err() {
                break;
            }
            let (head, body) = supplied.batch.parts();
            self.write(&[head, body])?;
            self.at = BatchLocation {
                offset: supplied.batch.next_offset(),
                position: self.at.position + size,
                ordinal: self.at.ordinal + 1,
            };
            self.supplied += size;
            if self.at.position >= self.view.extent.size || self.is_whole_here() {
                break;
            }
        }
        Ok(self.at.position - started_at)
    }

    /// Returns the path of the log file being repaired.
    pub fn file(&self) -> PathBuf {
        self.view.segment.path(LOG)
    }

    /// Returns the segment's base offset.
    pub fn base(&self) -> Offset {
        self.view.extent.base
    }

    /// Returns the offset after the segment's last record.
    pub fn next_offset(&self) -> Offset {
        self.view.extent.next
    }

    /// Returns whether the corrupt file contains an intact copy of the next batch.
    fn is_whole_here(&self) -> bool {
        let Some(file) = self.damaged.clone() else { return false };
        let mut scanner = self.scanner(file, self.at);
        matches!(scanner.next(), Ok(Some(batch)) if scanner.verify_checksum(&batch).is_ok())
    }

    fn scanner(&self, file: Arc<dyn DiskFile>, at: BatchLocation) -> BatchScanner<FileSource> {
        self.view.scan_file(file, at)
    }

    /// Returns the Raft index and term of the next batch.
    fn wanted(&self) -> Result<(RaftIndex, Term), SegmentError> {
        self.view.entry_at(self.at.ordinal).ok_or_else(|| self.unlike_the_run_table())
    }

    fn below(&self) -> Result<RaftIndex, SegmentError> {
        let last = self.view.runs.last().map(|run| run.last_index().next());
        last.ok_or_else(|| self.unlike_the_run_table())
    }

    fn unlike_the_run_table(&self) -> SegmentError {
        self.view.damaged_at(self.at.position, Damage::Manifest("the run table has no entry for a batch"))
    }

    fn write(&self, parts: &[&[u8]]) -> Result<(), SegmentError> {
        let mut slices: Vec<IoSlice<'_>> = parts.iter().map(|part| IoSlice::new(part)).collect();
        let written = self.fresh.write_all_at(&mut slices, self.at.position);
        written.map_err(|source| match is_no_space(&source) {
            true => no_space(&*self.log.disk, self.view.extent.size, FreeSpace::AboveReserve),
            false => SegmentError::io("write", &self.fresh_path, source),
        })
    }

    /// Verifies the whole new file.
    fn check(&self) -> Result<(), SegmentError> {
        let mut scanner = self.scanner(Arc::clone(&self.fresh), BatchLocation::start(self.view.extent.base));
        while let Some(batch) = scanner.next()? {
            scanner.verify_checksum(&batch)?;
        }
        Ok(())
    }
}

impl Drop for SegmentRepair {
    fn drop(&mut self) {
        if self.is_installed {
            return;
        }
        if let Err(error) = blocking_in_place(|| remove_file(&*self.log.disk, &self.fresh_path)) {
            tracing::debug!(%error, "cannot remove the file of an interrupted repair; the next start removes it");
        }
    }
}
