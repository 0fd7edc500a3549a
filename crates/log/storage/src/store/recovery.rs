//! Recovery: restores all Raft groups from the checkpoint and the journal after it.
//!
//! Recovery reads only the records that the journal has or points to, so its cost depends only on the length of the
//! journal. A start truncates each active segment to the size recorded in the checkpoint, and the replayed entries then
//! fill the segment again. All other stored records remain unchanged.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use highwater_types::{RaftGroupId, mutant};

use super::raft_log_replay::RaftLogReplay;
use super::{OpenError, StoreOptions};
use crate::checkpoint::Checkpoint;
use crate::directory::old_copy;
use crate::disk::Disk;
use crate::journal::file_name;
use crate::journal::frame::Change;
use crate::journal::scan::{self, Ending, FrameAt, ScanStart};
use crate::layout;
use crate::raft_log::{InitialState, JournaledEntry, RaftLogOptions};
use crate::segment::MapBudget;

/// Result of recovery.
pub(super) struct Recovered {
    pub(super) groups: Vec<InitialState>,
    /// Removed groups whose data might still be on disk.
    pub(super) removed: Vec<RaftGroupId>,
    /// Description of the corruption in the journal, if any.
    pub(super) corruption: Option<String>,
    pub(super) next_lsn: u64,
    pub(super) durable_lsn: u64,
    pub(super) last_generation: u64,
    /// Generation and capacity of each journal file.
    pub(super) files: Vec<(u64, u64)>,
}

/// Replays the journal from the position recorded in the checkpoint, and opens the segments of all groups.
pub(super) fn recover(
    disk: &Arc<dyn Disk>,
    base: &Checkpoint,
    journal_directory: &Path,
    maps: &Arc<MapBudget>,
    options: &StoreOptions,
    is_old_copy: bool,
) -> Result<Recovered, OpenError> {
    let mut replay = Replay::new(base)?;
    let files = scan::live_files(&**disk, journal_directory).map_err(OpenError::io("listing the journal"))?;
    let mut recovered = Recovered {
        groups: Vec::new(),
        removed: Vec::new(),
        corruption: is_old_copy.then(|| old_copy::REASON.to_owned()),
        next_lsn: base.durable_lsn + 1,
        durable_lsn: base.durable_lsn,
        last_generation: files.keys().next_back().copied().unwrap_or(0),
        files: files.into_iter().collect(),
    };
    if let Some(from) = base.replay_from {
        if !options.power_lost {
            sync_last_journal(&**disk, journal_directory, &recovered.files, from.generation)?;
        }
        let start = ScanStart { journal_id: base.journal_id, from: from.into(), durable_lsn: base.durable_lsn };
        let end = scan::scan(disk, journal_directory, &start, &mut |frame| {
            replay.frame(frame);
            Ok(())
        })?;
        recovered.next_lsn = end.next_lsn;
        recovered.durable_lsn = end.durable_lsn;
        match end.ending {
            Ending::Clean => {}
            Ending::Torn(at) => {
                tracing::info!(%at, "the journal ends in an incomplete commit batch, which is cut off")
            }
            Ending::Corrupt(_) if mutant!(TruncateMidLog) => {}
            Ending::Corrupt(corruption) => recovered.corruption = Some(corruption.to_string()),
        }
    }
    if recovered.corruption.is_some() {
        // Changes may be missing from a corrupt journal. Ignore the whole journal and restore all groups to
        // their state in the checkpoint.
        replay = Replay::new(base)?;
    }
    recovered.removed = replay.removed.iter().copied().collect();
    let read_only = recovered.corruption.is_some();
    for (id, mut group) in replay.groups {
        if options.power_lost {
            group.note_power_loss();
        }
        let directory = layout::group_directory(id);
        let unreadable: Vec<_> =
            options.unreadable.iter().filter(|file| file.starts_with(&directory)).collect();
        recovered.groups.push(group.open(id, disk, maps, read_only, &unreadable)?);
    }
    Ok(recovered)
}

/// Syncs the previous process's journal, in order to find out whether the kernel failed to write part of it to
/// disk. The kernel reports such an error only once and then marks the unwritten pages as clean. From then on,
/// these pages can be evicted from the page cache at any time.
fn sync_last_journal(
    disk: &dyn Disk,
    journal_directory: &Path,
    files: &[(u64, u64)],
    from_generation: u64,
) -> Result<(), OpenError> {
    for (generation, _) in files.iter().filter(|(generation, _)| *generation >= from_generation) {
        let file = disk.open(&file_name::live_path(journal_directory, *generation));
        let file = file.map_err(OpenError::io("opening the journal"))?;
        file.sync_data().map_err(|source| OpenError::Unwritten { source })?;
    }
    Ok(())
}

struct Replay {
    groups: BTreeMap<RaftGroupId, RaftLogReplay>,
    removed: BTreeSet<RaftGroupId>,
}

impl Replay {
    fn new(base: &Checkpoint) -> Result<Self, OpenError> {
        let mut groups = BTreeMap::new();
        for section in &base.groups {
            groups.insert(decode_id(&section.group)?, RaftLogReplay::new(section)?);
        }
        let removed = base.removed.iter().map(|id| decode_id(id)).collect::<Result<_, _>>()?;
        Ok(Self { groups, removed })
    }

    fn frame(&mut self, frame: FrameAt) {
        let id = frame.header.group;
        let lsn = frame.commit_batch.lsn;
        if self.groups.get(&id).is_some_and(|group| lsn < group.replay_from_lsn) {
            return;
        }
        let journaled = JournaledEntry {
            header: frame.header,
            generation: frame.commit_batch.generation,
            payload_at: frame.payload_at,
            payload_crc: crc32c::crc32c(&frame.payload),
            flipped_bit: frame.flipped_bit,
            pointer: None,
        };
        let Some(change) = frame.header.change(frame.payload) else {
            if let Some(group) = self.groups.get_mut(&id) {
                // The unreadable frame might be a vote, so the replica must not vote again (R4).
                group
                    .broken
                    .get_or_insert_with(|| format!("a frame at LSN {lsn} of the journal cannot be decoded"));
            }
            return;
        };
        match change {
            Change::Create(options) => self.create(id, &options),
            Change::Remove => {
                self.groups.remove(&id);
                self.removed.insert(id);
            }
            // If the group is missing, it was removed before the checkpoint. Its remaining frames are skipped.
            change => {
                if let Some(group) = self.groups.get_mut(&id) {
                    group.change(change, journaled);
                }
            }
        }
    }

    fn create(&mut self, id: RaftGroupId, options: &[u8]) {
        if self.groups.contains_key(&id) {
            return;
        }
        // A group can be recreated only after its old data has been deleted, so nothing is left to delete.
        self.removed.remove(&id);
        match RaftLogOptions::decode(options) {
            Ok(options) => {
                self.groups.insert(id, RaftLogReplay::empty(options));
            }
            Err(error) => {
                tracing::error!(group = %id, %error, "the options of a new group cannot be read")
            }
        }
    }
}

fn decode_id(bytes: &[u8]) -> Result<RaftGroupId, OpenError> {
    let id =
        bytes.try_into().map_err(|_| OpenError::Section(format!("a group id of {} bytes", bytes.len())))?;
    Ok(RaftGroupId::from_bytes(id))
}
