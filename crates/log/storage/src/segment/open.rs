//! Opens a log as described by a checkpoint's manifest. This takes O(segments) time and reads no batches.
//!
//! If the file of a listed segment is missing, the segment is treated as corrupt, or dropped if it is empty.
//! Segment files that the manifest does not list are removed. The log does not need them: either they are newer
//! than the checkpoint and the journal has their batches, or retention had already removed them from the log. The
//! exception is batches to which the journal only points: they stay until the start has copied them (R28).

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_types::{FilePosition, Gather as _, Offset};

use super::damaged_segments::mark_damaged;
use super::error::{Damage, SegmentError};
use super::extent::Extent;
use super::manifest::SegmentManifest;
use super::map_budget::MapBudget;
use super::repair::is_repair_file;
use super::run_table::RunTable;
use super::segment_file::{Durable, LOG, Segment, file_name, parse_file_name, remove_file};
use super::segmented_log::{Published, PublishedSegment, SegmentOptions, SegmentedLog};
use crate::disk::{Disk, DiskFile};

/// An open log file and its extent according to the manifest.
type OpenFile = (Arc<dyn DiskFile>, Extent);

/// By base offset of a segment: the end of the last batch in its file to which the journal points.
pub(crate) type KeptFiles = BTreeMap<Offset, FilePosition>;

impl SegmentedLog {
    /// Opens the log in `dir` as described by `manifest`. Truncates the last segment to its durable size and
    /// removes segments not listed in the manifest.
    ///
    /// If a listed file is missing or too short, marks its segment as [corrupt](Self::damaged). The other
    /// segments remain usable. A corrupt segment accepts no more batches.
    ///
    /// Fails with [`SegmentError::Corrupt`], and changes nothing, if the manifest is inconsistent.
    ///
    /// # Panics
    /// Panics if the options allow segments that are too large for 32-bit positions.
    pub fn open(
        disk: Arc<dyn Disk>,
        dir: PathBuf,
        options: SegmentOptions,
        maps: Arc<MapBudget>,
        manifest: &SegmentManifest,
    ) -> Result<Self, SegmentError> {
        Self::open_keeping(disk, dir, options, maps, manifest, &KeptFiles::new())
    }

    /// Like [`open`](Self::open), but spares the bytes in `kept`. Call [`discard_kept`](Self::discard_kept) before the
    /// first append.
    pub(crate) fn open_keeping(
        disk: Arc<dyn Disk>,
        dir: PathBuf,
        options: SegmentOptions,
        maps: Arc<MapBudget>,
        manifest: &SegmentManifest,
        kept: &KeptFiles,
    ) -> Result<Self, SegmentError> {
        let (mut extents, runs) = check_manifest(&dir, manifest)?;
        let names = list(&*disk, &dir)?;
        drop_empty_without_file(&mut extents, &names);
        let mut found = Vec::new();
        for (place, extent) in extents.iter_mut().enumerate() {
            match check_file(&*disk, &dir, &names, extent) {
                Ok(None) => {}
                Ok(Some((file, Extent { base, size, .. }))) => {
                    cut(&dir, &*file, base, kept.get(&base).map_or(size, |end| size.max(end.0)))?;
                }
                Err(SegmentError::Corrupt { position, damage, .. }) => {
                    extent.sealed = true;
                    found.push((place, position, damage));
                }
                Err(error) => return Err(error),
            }
        }
        remove_unlisted(&*disk, &dir, &names, &extents, kept)?;
        let log = Self::opened(disk, dir, options, maps, manifest, (extents, runs));
        for (place, position, damage) in found {
            mark_damaged(&log.published.read().segments[place], position, &damage);
        }
        Ok(log)
    }

    /// Frees what [`open_keeping`](Self::open_keeping) has spared. A checkpoint must be durable after which the journal
    /// no longer points there.
    pub(crate) fn discard_kept(&self, kept: &KeptFiles) -> Result<(), SegmentError> {
        let segments = self.published.read().segments.clone();
        for &base in kept.keys() {
            match segments.iter().find(|listed| listed.extent.base == base) {
                // Its file may be missing, and the repair replaces it anyway.
                Some(listed) if listed.segment.damage().is_set() => {}
                Some(listed) => cut(&self.dir, &*listed.segment.open_separately()?, base, listed.extent.size)?,
                None => remove_file(&*self.disk, &self.dir.join(file_name(base, LOG)))?,
            }
        }
        Ok(())
    }

    /// Like [`open`](Self::open), but read-only. Every operation that would write fails with
    /// [`SegmentError::ReadOnly`].
    ///
    /// Used when the node's journal is corrupt. The only copy of the newest batches might then be in the
    /// segment files, after the durable part that the manifest lists. A normal open would truncate them.
    ///
    /// Also fails with [`SegmentError::Corrupt`] if a listed file is missing or too short.
    pub fn open_read_only(
        disk: Arc<dyn Disk>,
        dir: PathBuf,
        options: SegmentOptions,
        maps: Arc<MapBudget>,
        manifest: &SegmentManifest,
    ) -> Result<Self, SegmentError> {
        let (mut extents, runs) = check_manifest(&dir, manifest)?;
        let names = list(&*disk, &dir)?;
        drop_empty_without_file(&mut extents, &names);
        for extent in &extents {
            check_file(&*disk, &dir, &names, extent)?;
        }
        let log = Self::opened(disk, dir, options, maps, manifest, (extents, runs));
        log.writer.lock().read_only = true;
        Ok(log)
    }

    /// Creates an empty log that starts at offset `start`. Ignores any segment files in `dir`.
    pub(crate) fn create_ignoring_files(
        disk: Arc<dyn Disk>,
        dir: PathBuf,
        options: SegmentOptions,
        maps: Arc<MapBudget>,
        start: Offset,
        is_read_only: bool,
    ) -> Self {
        let log = Self::with(disk, dir, options, maps, Published::new(RunTable::new(start)));
        {
            let mut writer = log.writer.lock();
            writer.dir_exists = true;
            writer.read_only = is_read_only;
        }
        log
    }

    fn opened(
        disk: Arc<dyn Disk>,
        dir: PathBuf,
        options: SegmentOptions,
        maps: Arc<MapBudget>,
        manifest: &SegmentManifest,
        (extents, runs): (Vec<Extent>, RunTable),
    ) -> Self {
        let mut published = Published::new(runs);
        let index_entries = manifest.needed_segments().map(|record| record.index_entries);
        published.segments = extents
            .into_iter()
            .zip(index_entries)
            .map(|(extent, index_entries)| PublishedSegment {
                segment: Segment::new(
                    Arc::clone(&disk),
                    dir.clone(),
                    extent.base,
                    options.index_interval_bytes,
                    Arc::clone(&maps),
                    Durable { size: extent.size, index_entries },
                ),
                extent,
            })
            .collect();
        Self::with(disk, dir, options, maps, published)
    }
}

/// Converts the manifest's needed segments to extents and runs, and checks that they are consistent.
pub(crate) fn check_manifest(
    dir: &Path,
    manifest: &SegmentManifest,
) -> Result<(Vec<Extent>, RunTable), SegmentError> {
    let contradiction = |what| SegmentError::Corrupt {
        file: dir.to_path_buf(),
        position: FilePosition::ZERO,
        damage: Damage::Manifest(what),
    };
    let next_offset = Offset(manifest.next_offset);
    if next_offset < Offset::ZERO {
        return Err(contradiction("the log ends at a negative offset"));
    }
    let runs =
        RunTable::from_records(&manifest.runs, next_offset, manifest.last_entry()).map_err(contradiction)?;
    let extents: Vec<Extent> = manifest.needed_segments().map(|record| record.to_extent()).collect();
    let mut at = manifest.start_offset();
    let mut runs_seen = 0;
    for (number, extent) in extents.iter().enumerate() {
        let last = number + 1 == extents.len();
        if !extent.is_consistent() || extent.base != at {
            return Err(contradiction("segments do not follow each other"));
        }
        if !last && !extent.sealed {
            return Err(contradiction("a segment before the last is not sealed"));
        }
        at = extent.next;
        let own = runs.runs_in(extent.base);
        runs_seen += own.len();
        let starts = own.first().map(|run| (run.first_offset, run.position.0, run.ordinal));
        if starts != (extent.size > 0).then_some((extent.base, 0, 0)) {
            return Err(contradiction("a segment and its first run do not start together"));
        }
        if own.last().is_some_and(|run| run.first_offset >= extent.next || run.position.0 >= extent.size) {
            return Err(contradiction("a run lies beyond its segment"));
        }
    }
    if at != next_offset {
        return Err(contradiction("the last segment does not reach the end of the log"));
    }
    if runs_seen != runs.runs().len() {
        return Err(contradiction("a run has no segment"));
    }
    Ok((extents, runs))
}

/// Drops the active segment if it is empty and its file is missing. If it were sealed as corrupt, the next segment
/// would get the same base offset, and with it the same file name.
fn drop_empty_without_file(extents: &mut Vec<Extent>, names: &BTreeSet<String>) {
    extents.pop_if(|last| last.size == 0 && !names.contains(&file_name(last.base, LOG)));
}

/// Truncates a segment's file, unless it is shorter. The journal has all later batches.
fn cut(dir: &Path, file: &dyn DiskFile, base: Offset, size: u64) -> Result<(), SegmentError> {
    let path = dir.join(file_name(base, LOG));
    file.len()
        .and_then(|len| file.set_len(size.min(len)))
        .map_err(|source| SegmentError::io("cut", path, source))
}

/// Returns the file names in the partition's directory. Returns an empty set if the directory does not exist.
pub(crate) fn list(disk: &dyn Disk, dir: &Path) -> Result<BTreeSet<String>, SegmentError> {
    match disk.list(dir) {
        Ok(names) => Ok(names.into_iter().gather()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(BTreeSet::new()),
        Err(source) => Err(SegmentError::io("list", dir, source)),
    }
}

/// Checks that a segment's log file exists and is long enough. Returns the file if it is longer than recorded
/// in the manifest, so that the caller can truncate it.
fn check_file(
    disk: &dyn Disk,
    dir: &Path,
    names: &BTreeSet<String>,
    extent: &Extent,
) -> Result<Option<OpenFile>, SegmentError> {
    let name = file_name(extent.base, LOG);
    let path = dir.join(&name);
    let corrupt = |position, damage| SegmentError::Corrupt {
        file: path.clone(),
        position: FilePosition(position),
        damage,
    };
    if !names.contains(&name) {
        return Err(corrupt(0, Damage::Missing));
    }
    let file = disk.open(&path).map_err(|source| SegmentError::io("open", &path, source))?;
    let actual = file.len().map_err(|source| SegmentError::io("measure", &path, source))?;
    if actual < extent.size {
        return Err(corrupt(actual, Damage::TooShort { expected: extent.size, actual }));
    }
    if actual > extent.size && extent.sealed {
        tracing::warn!(file = %path.display(), actual, expected = extent.size, "a sealed segment was too long and is truncated");
    }
    Ok((actual > extent.size).then_some((file, *extent)))
}

/// Removes leftovers from an interrupted repair, and segment files not listed in the manifest.
fn remove_unlisted(
    disk: &dyn Disk,
    dir: &Path,
    names: &BTreeSet<String>,
    extents: &[Extent],
    kept: &KeptFiles,
) -> Result<(), SegmentError> {
    let listed: BTreeSet<Offset> = extents.iter().map(|extent| extent.base).gather();
    for name in names {
        let path = dir.join(name);
        match parse_file_name(name) {
            Some((base, _)) if listed.contains(&base) => {}
            Some((base, LOG)) if kept.contains_key(&base) => {
                let file = disk.open(&path).map_err(|source| SegmentError::io("open", &path, source))?;
                cut(dir, &*file, base, kept[&base].0)?;
            }
            None if !is_repair_file(name) => {}
            _ => remove_file(disk, &path)?,
        }
    }
    Ok(())
}
