//! Offline inspection of a data directory: its contents and any corruption.
//!
//! Verifies every checksum in the journal, the checkpoint, the segments, the indexes and the retained
//! snapshots. The inspection changes nothing and takes no lock, so its result is valid only if no process has
//! the directory open.

mod live_pointers;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use highwater_types::{Gather as _, RaftGroupId};

use self::live_pointers::LivePointers;
use crate::checkpoint::{self, Checkpoint, CheckpointError};
use crate::directory::Identity;
use crate::disk::Disk;
use crate::entry::{Entry, Payload};
use crate::history::{self, Folder};
use crate::journal::Position;
use crate::journal::frame::{Change, FrameHeader, NewIncarnation};
use crate::journal::scan::{self, Ending, ScanError, ScanStart};
use crate::layout;
use crate::raft_log::{RaftLogSection, SnapshotFile};
use crate::segment::{SegmentManifest, verify_partition};

/// Contents of a data directory and any problems found.
#[derive(Debug)]
pub struct Inspection {
    /// Cluster and node that the directory belongs to.
    pub identity: Option<Identity>,
    /// Newest intact checkpoint.
    pub checkpoint: Option<CheckpointSummary>,
    /// Summary of the journal from the checkpoint's replay position onward.
    pub journal: Option<JournalSummary>,
    /// Raft groups found in the checkpoint or in the journal after it.
    pub groups: Vec<RaftGroupSummary>,
    /// All problems found, each described in one sentence with its file and position.
    pub findings: Vec<String>,
}

/// Summary of a checkpoint.
#[derive(Debug, Clone)]
pub struct CheckpointSummary {
    /// Sequence number of the checkpoint.
    pub sequence: u64,
    /// Journal position at which replay starts.
    pub replay_from: Option<Position>,
    /// Highest durable LSN.
    pub durable_lsn: u64,
}

/// Summary of the part of the journal that the next start would replay.
#[derive(Debug, Clone)]
pub struct JournalSummary {
    /// Number of intact commit batches that contain frames.
    pub commit_batches: u64,
    /// Total number of frames in the commit batches.
    pub frames: u64,
    /// Total payload size of all frames, in bytes.
    pub payload_bytes: u64,
    /// How the journal ends: cleanly, in a torn write, or in corruption.
    pub ending: Ending,
    /// Paths and lengths of the journal files read.
    pub files: Vec<(PathBuf, u64)>,
}

/// Summary of a Raft group, based on the checkpoint and the journal entries after it.
#[derive(Debug, Clone)]
pub struct RaftGroupSummary {
    /// Group id.
    pub id: RaftGroupId,
    /// Directory of the group.
    pub directory: PathBuf,
    /// Log start offset: the first readable offset.
    pub log_start: i64,
    /// Offset after the last record in the segments, according to the checkpoint.
    pub next_offset: i64,
    /// Segments, ordered by offset.
    pub segments: Vec<SegmentSummary>,
    /// Number of journal entries not yet included in the checkpoint.
    pub journal_entries: u64,
    /// Payloads of the control entries counted in `journal_entries`.
    pub journal_commands: Vec<Bytes>,
    /// Encoded state of the state machine.
    pub state: Bytes,
}

/// Summary of a segment.
#[derive(Debug, Clone)]
pub struct SegmentSummary {
    /// Path of the `.log` file.
    pub path: PathBuf,
    /// Offset of the first record.
    pub base_offset: i64,
    /// Offset after the last record.
    pub next_offset: i64,
    /// Size of the segment according to the checkpoint, in bytes.
    pub bytes: u64,
    /// Whether the segment is closed to further appends.
    pub sealed: bool,
}

/// Error returned when a directory cannot be inspected.
#[derive(Debug, thiserror::Error)]
pub enum InspectError {
    /// Disk I/O failed.
    #[error("reading the data directory failed: {0}")]
    Io(#[from] io::Error),
    /// The directory is not a data directory.
    #[error("{} is not a Highwater data directory: it has no identity", .0.display())]
    NotADataDirectory(PathBuf),
}

/// Inspects the data directory on `disk`. `root` is the path of the directory as shown in messages.
///
/// # Errors
/// Returns an error if there is no data directory on `disk`, or if the disk fails. Corruption is not an error,
/// but is reported in [`Inspection::findings`].
pub fn inspect(disk: &Arc<dyn Disk>, root: &Path) -> Result<Inspection, InspectError> {
    let mut inspection = Inspection {
        identity: None,
        checkpoint: None,
        journal: None,
        groups: Vec::new(),
        findings: Vec::new(),
    };
    match Identity::read(&**disk, root) {
        Ok(Some(identity)) => inspection.identity = Some(identity),
        Ok(None) => return Err(InspectError::NotADataDirectory(root.to_path_buf())),
        Err(error) => inspection.findings.push(error.to_string()),
    }
    for marker in disk.list(Path::new(layout::QUARANTINE)).unwrap_or_default() {
        let file = crate::disk::sigbus::marked_path(&marker);
        inspection
            .findings
            .push(format!("{} had an unreadable sector when it was read through a memory map", file.display()));
    }
    let Some(base) = inspection.read_checkpoint(disk)? else { return Ok(inspection) };
    inspection.groups = base.groups.iter().filter_map(summarize).collect();
    let emptied = inspection.read_journal(disk, &base)?;
    for section in &base.groups {
        let id = group_id(section).filter(|id| !emptied.contains(id));
        if let (Some(id), Some(manifest)) = (id, &section.segments) {
            let found = verify_partition(disk, &layout::group_directory(id), Some(manifest));
            inspection.findings.extend(found.into_iter().map(|finding| finding.to_string()));
        }
        if let Some(id) = id {
            let found =
                history::verify(Folder::new(Arc::clone(disk), id), section.history.clone().unwrap_or_default());
            inspection.findings.extend(found.iter().map(ToString::to_string));
            let listed = section.snapshots.iter().map(SnapshotFile::from);
            inspection.check_snapshots(disk, id, listed);
        }
    }
    Ok(inspection)
}

impl Inspection {
    fn read_checkpoint(&mut self, disk: &Arc<dyn Disk>) -> Result<Option<Checkpoint>, InspectError> {
        let directory = Path::new(layout::CHECKPOINT);
        match checkpoint::findings(&**disk, directory) {
            Ok(found) => {
                let described = found.into_iter().map(|(path, what)| format!("{}: {what}", path.display()));
                self.findings.extend(described);
            }
            Err(CheckpointError::Io(error)) => return Err(error.into()),
            Err(other) => self.findings.push(other.to_string()),
        }
        let base = match checkpoint::read(&**disk, directory) {
            Ok(Some(base)) => base,
            Ok(None) => {
                self.findings.push("there is no checkpoint".to_owned());
                return Ok(None);
            }
            Err(CheckpointError::Io(error)) => return Err(error.into()),
            Err(other) => {
                self.findings.push(other.to_string());
                return Ok(None);
            }
        };
        self.checkpoint = Some(CheckpointSummary {
            sequence: base.sequence,
            replay_from: base.replay_from.map(Into::into),
            durable_lsn: base.durable_lsn,
        });
        Ok(Some(base))
    }

    /// Reads the snapshot files of a group and reports corrupt ones.
    fn check_snapshots(
        &mut self,
        disk: &Arc<dyn Disk>,
        id: RaftGroupId,
        files: impl Iterator<Item = SnapshotFile>,
    ) {
        let directory = layout::group_directory(id);
        self.findings.extend(files.filter_map(|file| file.read(&**disk, &directory).err()));
    }

    /// Returns the groups that were removed or reset after the checkpoint, which still lists their deleted files.
    fn read_journal(
        &mut self,
        disk: &Arc<dyn Disk>,
        base: &Checkpoint,
    ) -> Result<BTreeSet<RaftGroupId>, InspectError> {
        let mut emptied = BTreeSet::new();
        let Some(from) = base.replay_from else { return Ok(emptied) };
        let directory = Path::new(layout::JOURNAL);
        let start = ScanStart { journal_id: base.journal_id, from: from.into(), durable_lsn: base.durable_lsn };
        let mut summary = JournalSummary {
            commit_batches: 0,
            frames: 0,
            payload_bytes: 0,
            ending: Ending::Clean,
            files: Vec::new(),
        };
        let mut last_lsn = None;
        let replayed_from: BTreeMap<RaftGroupId, u64> = base
            .groups
            .iter()
            .filter_map(|section| Some((group_id(section)?, section.replay_from_lsn)))
            .gather();
        let mut installs: BTreeMap<RaftGroupId, SnapshotFile> = BTreeMap::new();
        let mut pointers = LivePointers::after(base);
        let groups = &mut self.groups;
        let findings = &mut self.findings;
        let scanned = scan::scan(disk, directory, &start, &mut |frame| {
            if last_lsn.replace(frame.commit_batch.lsn) != Some(frame.commit_batch.lsn) {
                summary.commit_batches += 1;
            }
            summary.frames += 1;
            summary.payload_bytes += u64::from(frame.header.payload_len);
            let id = frame.header.group;
            let checked = check_payload(&frame.header, frame.payload);
            let is_in_checkpoint = replayed_from.get(&id).is_some_and(|from| frame.commit_batch.lsn < *from);
            if let (Ok(change), false) = (&checked, is_in_checkpoint) {
                pointers.note(id, change);
            }
            match checked {
                Ok(_) if is_in_checkpoint => {}
                Ok(Change::Append(entry)) => note_entry(groups, id, Some(entry.payload)),
                Ok(Change::AppendStored(..)) => note_entry(groups, id, None),
                Ok(gone @ (Change::Remove | Change::NewIncarnation(NewIncarnation { is_empty: true, .. }))) => {
                    emptied.insert(id);
                    installs.remove(&id);
                    groups.retain(|group| group.id != id);
                    groups.extend((!matches!(gone, Change::Remove)).then(|| RaftGroupSummary::empty(id)));
                }
                // Replace any older snapshot, because recovery reads only the newest one.
                Ok(Change::Install(install)) => drop(installs.insert(id, SnapshotFile::from(install))),
                Ok(_) => {}
                Err(problem) => findings.push(format!("journal {}, group {id}: {problem}", frame.commit_batch)),
            }
            Ok(())
        });
        self.findings.extend(pointers.findings(&**disk));
        for (id, file) in installs {
            self.check_snapshots(disk, id, std::iter::once(file));
        }
        match scanned {
            Ok(end) => {
                if let Ending::Corrupt(corruption) = &end.ending {
                    self.findings.push(corruption.to_string());
                }
                summary.ending = end.ending;
                summary.files = end
                    .files
                    .into_iter()
                    .map(|(generation, _, bytes)| {
                        (crate::journal::file_name::live_path(directory, generation), bytes)
                    })
                    .collect();
                self.journal = Some(summary);
            }
            Err(ScanError::Io(error)) => return Err(error.into()),
            Err(other) => self.findings.push(other.to_string()),
        }
        Ok(emptied)
    }
}

/// Decodes a frame's payload and, for a record batch, verifies the checksum.
fn check_payload(header: &FrameHeader, payload: Bytes) -> Result<Change, String> {
    let change = header.change(payload).ok_or("the frame cannot be decoded")?;
    if let Change::Append(Entry { payload: Payload::Batch(batch), .. }) = &change {
        batch.verify().map_err(|error| error.to_string())?;
    }
    Ok(change)
}

/// Adds a journal entry to its group's summary, creating the summary if necessary.
fn note_entry(groups: &mut Vec<RaftGroupSummary>, id: RaftGroupId, payload: Option<Payload>) {
    let place = match groups.iter().position(|group| group.id == id) {
        Some(place) => place,
        None => {
            groups.push(RaftGroupSummary::empty(id));
            groups.len() - 1
        }
    };
    groups[place].journal_entries += 1;
    if let Some(Payload::Control(command)) = payload {
        groups[place].journal_commands.push(Bytes::copy_from_slice(&command));
    }
}

fn group_id(section: &RaftLogSection) -> Option<RaftGroupId> {
    section.group.as_slice().try_into().ok().map(RaftGroupId::from_bytes)
}

fn summarize(section: &RaftLogSection) -> Option<RaftGroupSummary> {
    let id = group_id(section)?;
    let manifest =
        section.segments.clone().unwrap_or_else(|| SegmentManifest::empty(highwater_types::Offset::ZERO));
    let mut summary = RaftGroupSummary::empty(id);
    let segments = manifest.segments.iter().map(|record| SegmentSummary {
        path: summary.directory.join(format!("{:020}.log", record.base_offset)),
        base_offset: record.base_offset,
        next_offset: record.next_offset,
        bytes: record.size,
        sealed: record.sealed,
    });
    summary.segments = segments.collect();
    summary.log_start = section.log_start;
    summary.next_offset = manifest.next_offset;
    summary.state = section.state.clone();
    Some(summary)
}

impl RaftGroupSummary {
    fn empty(id: RaftGroupId) -> Self {
        Self {
            id,
            directory: layout::group_directory(id),
            log_start: 0,
            next_offset: 0,
            segments: Vec::new(),
            journal_entries: 0,
            journal_commands: Vec::new(),
            state: Bytes::new(),
        }
    }
}
