//! Recognizes a node that has returned with an old copy of its disk, such as a volume's snapshot (R23).
//!
//! Such a node has forgotten votes and entries that it acknowledged, and cannot know that. But each node tells the
//! others the durable LSN of its journal, which never goes back. A process that has recovered less than an earlier one
//! had made durable runs on an old copy.
//!
//! The file `peers` keeps what a node has heard, with a record for each other node. It is overwritten in place and
//! never synced, because a lost record only means that this node knows less.
//!
//! ```text
//! 0      8             16      24            32        36       40
//! │ node │ incarnation │ epoch │ durable LSN │ version │ CRC32C │      little-endian
//! ```

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::{Buf as _, BufMut as _};
use highwater_types::{Incarnation, NodeId, ProcessEpoch};
use parking_lot::Mutex;

use super::layout::{CHECKPOINT, OLD_COPY, PEERS};
use crate::disk::Disk;

const VERSION: u32 = 1;
const CHECKED_BYTES: usize = 36;
const RECORD_BYTES: usize = CHECKED_BYTES + size_of::<u32>();
/// Far more than the records of a cluster's nodes need.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Why a marked store is read-only.
pub(crate) const REASON: &str = "its data directory is an old copy, which lacks votes and records that the node has acknowledged (if all \
     disks came back from snapshots, stop all nodes and run `highwater recover --snapshot` on each)";

/// How far the journal of a process reaches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct JournalMark {
    /// Each incarnation has a journal of its own.
    pub incarnation: Incarnation,
    /// The process that has reported the LSN.
    pub epoch: ProcessEpoch,
    /// The last commit batch, inclusive.
    pub lsn: u64,
}

/// The highest durable LSN that each other node has reported.
#[derive(Default)]
pub struct PeerJournals {
    marks: Mutex<BTreeMap<NodeId, JournalMark>>,
    is_changed: AtomicBool,
}

impl PeerJournals {
    /// Begins with no marks if the file is missing or damaged. Blocks on disk I/O.
    pub fn load(disk: &dyn Disk) -> Self {
        let read = disk.open(Path::new(PEERS)).and_then(|file| {
            let mut bytes = vec![0; file.len()?.min(FILE_BYTES_MAX) as usize];
            file.read_exact_at(&mut bytes, 0).map(|()| bytes)
        });
        let loaded = Self::default();
        for (node, mark) in read.unwrap_or_default().as_chunks().0.iter().filter_map(decode) {
            loaded.note(node, mark);
        }
        loaded
    }

    /// Remembers that a node's journal is durable up to the mark.
    pub fn note(&self, node: NodeId, durable: JournalMark) {
        let mut marks = self.marks.lock();
        if marks
            .get(&node)
            .is_none_or(|known| known.incarnation != durable.incarnation || known.lsn < durable.lsn)
        {
            marks.insert(node, durable);
            self.is_changed.store(true, Ordering::Relaxed);
        }
    }

    /// Returns how many commit batches a process lacks whose journal ended at `recovered` when it started.
    pub fn lost_commits(&self, node: NodeId, recovered: JournalMark) -> u64 {
        let known = self.marks.lock().get(&node).copied();
        let earlier =
            known.filter(|known| known.incarnation == recovered.incarnation && known.epoch != recovered.epoch);
        earlier.map_or(0, |earlier| earlier.lsn.saturating_sub(recovered.lsn))
    }

    /// Returns whether there is anything new to save.
    pub fn is_changed(&self) -> bool {
        self.is_changed.load(Ordering::Relaxed)
    }

    /// Writes the file. Blocks on disk I/O.
    pub fn save(&self, disk: &dyn Disk) -> io::Result<()> {
        self.is_changed.store(false, Ordering::Relaxed);
        let bytes: Vec<u8> = self.marks.lock().iter().flat_map(|(node, mark)| encode(*node, mark)).collect();
        let path = Path::new(PEERS);
        let file = disk.open(path).or_else(|_| disk.create(path))?;
        file.write_all_at(&mut [IoSlice::new(&bytes)], 0)?;
        file.set_len(bytes.len() as u64)
    }
}

fn encode(node: NodeId, mark: &JournalMark) -> Vec<u8> {
    let mut record = [node.0, mark.incarnation.0, mark.epoch.0, mark.lsn].map(u64::to_le_bytes).concat();
    record.put_u32_le(VERSION);
    record.put_u32_le(crc32c::crc32c(&record));
    assert_eq!(record.len(), RECORD_BYTES, "records have one size");
    record
}

fn decode(record: &[u8; RECORD_BYTES]) -> Option<(NodeId, JournalMark)> {
    let mut rest = &record[..];
    let [node, incarnation, epoch, lsn] = std::array::from_fn(|_| rest.get_u64_le());
    let is_intact =
        rest.get_u32_le() == VERSION && rest.get_u32_le() == crc32c::crc32c(&record[..CHECKED_BYTES]);
    is_intact.then_some((
        NodeId(node),
        JournalMark { incarnation: Incarnation(incarnation), epoch: ProcessEpoch(epoch), lsn },
    ))
}

/// Durably marks this node's data as an old copy. Later starts treat it like a damaged journal, even if the node that
/// knew better is down by then.
pub fn mark(disk: &dyn Disk) -> io::Result<()> {
    if !is_marked(disk)? {
        disk.create(Path::new(OLD_COPY))?;
    }
    disk.sync_dir(Path::new(CHECKPOINT))
}

/// Returns whether [`mark`] is in effect.
pub(crate) fn is_marked(disk: &dyn Disk) -> io::Result<bool> {
    disk.exists(Path::new(OLD_COPY))
}

/// Durably accepts this node's data and that of all others, although they are old copies. For an operator who brings all
/// disks back from snapshots.
pub fn accept_all(disk: &dyn Disk) -> io::Result<()> {
    if disk.exists(Path::new(PEERS))? {
        disk.remove_file(Path::new(PEERS))?;
        disk.sync_dir(Path::new(""))?;
    }
    unmark(disk)
}

/// Durably removes the mark, if any. For an operator who recovers a cluster from this data.
pub(super) fn unmark(disk: &dyn Disk) -> io::Result<()> {
    if is_marked(disk)? {
        disk.remove_file(Path::new(OLD_COPY))?;
        disk.sync_dir(Path::new(CHECKPOINT))?;
    }
    Ok(())
}
