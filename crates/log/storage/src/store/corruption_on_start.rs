//! Opens a Raft group's log after the replay, and decides what happens if the log is corrupt.
//!
//! - If a segment's file is missing, too short or unreadable, the group still runs, and the segment is
//!   repaired from other replicas.
//! - A damaged batch that the journal has or points to gets a stand-in (see [`rewrite_tail`](mod@super::rewrite_tail)).
//! - If the list of segments, the group's journal entries or its installed snapshot is corrupt, the group is
//!   quarantined. Its files are kept as they are.
//! - If the journal as a whole is corrupt, all groups are read-only and have the state of the last checkpoint
//!   (see [`recovery`](super::recovery)).
//!
//! The checksums of stored records are not verified here. A read or the scrub detects corrupt records later.
//! The affected segment is then also repaired from other replicas.
//!
//! An active segment longer than recorded in the checkpoint is not corrupt. It is truncated, because the
//! journal contains all later batches, or does once the start has copied those to which it points.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_types::{Gather as _, Offset, RaftGroupId, RaftIndex};

use super::OpenError;
use super::raft_log_replay::{InstalledSnapshot, RaftLogReplay};
use crate::directory::clear_unreadable;
use crate::disk::Disk;
use crate::history::Folder;
use crate::layout;
use crate::raft_log::{InitialState, remove_unlisted};
use crate::segment::{
    Damage, KeptFiles, MapBudget, SegmentError, SegmentManifest, SegmentOptions, SegmentedLog,
};

impl RaftLogReplay {
    /// Finishes the replay: assembles the tail, opens the segments, and quarantines the group if its log is
    /// corrupt.
    pub(super) fn open(
        mut self,
        id: RaftGroupId,
        disk: &Arc<dyn Disk>,
        maps: &Arc<MapBudget>,
        read_only: bool,
        unreadable: &[&PathBuf],
    ) -> Result<InitialState, OpenError> {
        let directory = layout::group_directory(id);
        let installed = self.read_installed(&**disk, &directory);
        let start = self.segments.as_ref().map_or(Offset::ZERO, |manifest| Offset(manifest.next_offset));
        self.check_markers(&**disk).map_err(OpenError::io("reading the newest records"))?;
        let tail = self.take_tail(start);
        let mut quarantine = self.broken.clone().inspect(|reason| {
            tracing::error!(group = %id, reason, "the group's log is damaged; the group is quarantined");
        });
        let snapshots = self.retained_snapshots(installed.as_ref());
        let must_not_write = read_only || quarantine.is_some();
        if !must_not_write {
            self.remove_unlisted_snapshots(&**disk, &directory, installed.as_ref())?;
        }
        let kept = &self.kept_files;
        let opener =
            self.options.segments.map(|options| SegmentOpener { disk, directory, options, maps, kept });
        let segments = match self.open_segments(opener, installed.as_ref(), must_not_write) {
            Ok(segments) => segments.map(Arc::new),
            Err(error) if error.is_damage() => {
                tracing::error!(group = %id, %error, "the partition's segments are damaged; the partition is quarantined");
                quarantine = Some(error.to_string());
                None
            }
            Err(error) => return Err(error.into()),
        };
        if let Some(segments) = &segments {
            mark_unreadable(&**disk, segments, unreadable, must_not_write)
                .map_err(OpenError::io("clearing a marker"))?;
        }
        if let Some(purged) = self.purged {
            self.kept.retain(|index, _| *index > purged.index);
            if let (Some(segments), false) = (&segments, read_only || quarantine.is_some()) {
                crate::raft_log::detach(segments, purged)?;
            }
        }
        // The files of a quarantined group stay as they are.
        let history_files = match segments.is_some() && quarantine.is_none() {
            true => Folder::new(Arc::clone(disk), id).list().map_err(OpenError::io("listing history files"))?,
            false => Vec::new(),
        };
        Ok(InitialState {
            id,
            options: self.options,
            segments,
            manifest: self.segments,
            history: self.history,
            history_files,
            kept_files: self.kept_files,
            broken: self.broken,
            lost_batches: Vec::new(),
            vote: self.vote,
            committed: self.committed,
            purged: self.purged,
            applied: self.applied,
            membership: self.membership,
            kept: self.kept,
            snapshots,
            tail,
            log_start: self.log_start,
            unconfirmed_start: self.unconfirmed_start.filter(|start| *start <= self.log_start),
            state: self.state,
            quarantine,
            identity: self.identity,
        })
    }

    /// Opens the segments listed in the checkpoint, or an empty log if a snapshot was installed. Returns
    /// `None` for a group without record batches.
    fn open_segments(
        &self,
        opener: Option<SegmentOpener<'_>>,
        installed: Option<&InstalledSnapshot>,
        read_only: bool,
    ) -> Result<Option<SegmentedLog>, SegmentError> {
        let (Some(opener), Some(manifest)) = (opener, &self.segments) else { return Ok(None) };
        let opened = match (installed, read_only) {
            (Some(installed), _) => opener.open_after_install(installed, read_only),
            (None, true) => opener.open_read_only(manifest),
            (None, false) => opener.open(manifest),
        };
        opened.map(Some)
    }

    /// Removes snapshot files listed in neither the checkpoint nor the journal. They are leftovers from a
    /// crash.
    fn remove_unlisted_snapshots(
        &self,
        disk: &dyn Disk,
        directory: &Path,
        installed: Option<&InstalledSnapshot>,
    ) -> Result<(), OpenError> {
        let listed = self.snapshots.iter().map(|snapshot| RaftIndex(snapshot.last.index));
        let listed = listed.chain(installed.map(|installed| installed.file.last.index)).gather();
        remove_unlisted(disk, directory, &listed).map_err(OpenError::io("removing leftover snapshots"))
    }
}

/// Marks segments as corrupt if an earlier process could not read their files. If such a file no longer belongs
/// to the log, only removes its marker from `quarantine/`: either the segment has been deleted, or the journal
/// has its batches.
fn mark_unreadable(
    disk: &dyn Disk,
    segments: &SegmentedLog,
    unreadable: &[&PathBuf],
    read_only: bool,
) -> std::io::Result<()> {
    for file in unreadable {
        let reason = "an earlier process found an unreadable sector".to_owned();
        if !segments.mark_file(file, &Damage::Unreadable { reason }) && !read_only {
            clear_unreadable(disk, file)?;
        }
    }
    Ok(())
}

/// Opens a group's segments.
struct SegmentOpener<'a> {
    disk: &'a Arc<dyn Disk>,
    directory: PathBuf,
    options: SegmentOptions,
    maps: &'a Arc<MapBudget>,
    kept: &'a KeptFiles,
}

impl SegmentOpener<'_> {
    fn open(&self, manifest: &SegmentManifest) -> Result<SegmentedLog, SegmentError> {
        let (disk, directory, maps) = (self.disk.clone(), self.directory.clone(), self.maps.clone());
        SegmentedLog::open_keeping(disk, directory, self.options, maps, manifest, self.kept)
    }

    fn open_read_only(&self, manifest: &SegmentManifest) -> Result<SegmentedLog, SegmentError> {
        let (disk, directory, maps) = (self.disk.clone(), self.directory.clone(), self.maps.clone());
        SegmentedLog::open_read_only(disk, directory, self.options, maps, manifest)
    }

    /// Opens an empty log that starts after the installed snapshot. The old segments are kept until a
    /// checkpoint without them is durable, because the frame that installs the snapshot may still be only in
    /// the page cache (R2). Corruption of the old segments does not matter.
    fn open_after_install(
        &self,
        installed: &InstalledSnapshot,
        read_only: bool,
    ) -> Result<SegmentedLog, SegmentError> {
        match installed.old_segments.as_ref().filter(|_| !read_only).map(|old| self.open(old)) {
            Some(Ok(log)) => {
                log.reset(installed.next_offset)?;
                return Ok(log);
            }
            Some(Err(error)) if error.is_damage() => {
                tracing::warn!(%error, "old segments are damaged, but the installed snapshot replaces them");
            }
            Some(Err(error)) => return Err(error),
            None => {}
        }
        let (disk, directory, maps) = (self.disk.clone(), self.directory.clone(), self.maps.clone());
        Ok(SegmentedLog::create_ignoring_files(
            disk,
            directory,
            self.options,
            maps,
            installed.next_offset,
            read_only,
        ))
    }
}
