//! Shared helpers for the store's tests: seeded randomness, small stores, record batches, and a model of what
//! a store must preserve. The state machine detects missing and repeated entries.
#![allow(dead_code, unreachable_pub, clippy::print_stdout, reason = "each test program uses its own part")]

pub mod model;
pub mod one_group;
pub mod workload;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use highwater_records::{Batch, BatchBuilder};
use highwater_storage::disk::Disk;
use highwater_storage::journal::JournalOptions;
use highwater_storage::{
    Applied, Applier, Durability, Entry, LogError, LogId, NewEntry, NewPayload, OpenError, Payload, RaftLog,
    RaftLogOptions, RestoreError, SegmentOptions, Store, StoreOptions,
};
use highwater_types::{NodeId, Offset, RaftGroupId, RaftIndex, Random, Term, TimestampMs};
use parking_lot::Mutex;

/// Current time in every test. It never advances.
pub const NOW: TimestampMs = TimestampMs(1_700_000_000_000);

/// A random number generator whose output depends only on its seed.
pub struct Seeded(Mutex<u64>);

impl Seeded {
    pub fn new(seed: u64) -> Self {
        Self(Mutex::new(seed))
    }

    pub fn next(&self) -> u64 {
        let mut state = self.0.lock();
        *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (*state ^ (*state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// Returns a random number below `bound`.
    pub fn below(&self, bound: u64) -> u64 {
        self.next() % bound
    }

    /// Returns true with a probability of `percent` percent.
    pub fn chance(&self, percent: u64) -> bool {
        self.below(100) < percent
    }
}

impl Random for Seeded {
    fn fill(&self, out: &mut [u8]) {
        for chunk in out.chunks_mut(8) {
            let bytes = self.next().to_le_bytes();
            chunk.copy_from_slice(&bytes[..chunk.len()]);
        }
    }
}

/// Returns the Raft group of partition `number`. Partitions 0 to 3 share a topic, as do 4 to 7, and so on.
pub fn partition(number: u32) -> RaftGroupId {
    let mut topic = [0x11; 16];
    topic[15] = (number / 4) as u8;
    let mut id = [0; RaftGroupId::ENCODED_LEN];
    id[..16].copy_from_slice(&topic);
    id[16..].copy_from_slice(&number.to_be_bytes());
    RaftGroupId::from_bytes(id)
}

pub fn in_runtime<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().build().expect("a runtime").block_on(work)
}

/// Returns small size limits, so that a little data is enough to fill files, trigger checkpoints and recycle
/// files.
pub fn small_journal() -> JournalOptions {
    JournalOptions {
        file_bytes: 64 << 10,
        first_file_bytes: 32 << 10,
        checkpoint_bytes: 256 << 10,
        bytes_max: 4 << 20,
        reserve_bytes: 4 << 10,
    }
}

/// Returns options for a store, and a counter of journal failures.
pub fn options(journal: JournalOptions) -> (StoreOptions, Arc<AtomicUsize>) {
    let failures = Arc::new(AtomicUsize::new(0));
    let counted = failures.clone();
    let on_failure = Arc::new(move |_: &highwater_storage::journal::JournalError| {
        counted.fetch_add(1, Ordering::SeqCst);
    });
    (
        StoreOptions {
            journal,
            mapped_segments_max: 16,
            on_failure,
            unreadable: Vec::new(),
            power_lost: false,
        },
        failures,
    )
}

pub fn open(disk: impl Disk, random: &Seeded) -> Result<Arc<Store>, OpenError> {
    Store::open(Arc::new(disk), &options(small_journal()).0, random)
}

pub fn group_options(durability: Durability, segment_bytes: u64) -> RaftLogOptions {
    let segments =
        SegmentOptions { segment_bytes, segment_ms: i64::MAX, retention_ms: None, index_interval_bytes: 512 };
    RaftLogOptions { durability, segments: Some(segments) }
}

/// Returns a batch of one to three records, with values of about `bytes` bytes in total.
pub fn batch(random: &Seeded, bytes: usize) -> Batch {
    let mut builder = BatchBuilder::new();
    let records = 1 + random.below(3) as usize;
    for _ in 0..records {
        let mut value = vec![0; bytes / records];
        random.fill(&mut value);
        builder.append(Some(b"key"), Some(&value), &[], NOW).expect("the record fits");
    }
    builder.build().expect("the batch is not empty")
}

/// Returns a batch that shrinks to about a quarter in a journal that compresses.
pub fn compressible_batch(random: &Seeded, bytes: usize) -> Batch {
    let mut quarter = vec![0; bytes / 4];
    random.fill(&mut quarter);
    let mut builder = BatchBuilder::new();
    builder.append(None, Some(&quarter.repeat(4)), &[], NOW).expect("the record fits");
    builder.build().expect("the batch is not empty")
}

pub fn id(term: u64, index: u64) -> LogId {
    LogId { term: Term(term), index: RaftIndex(index) }
}

pub fn vote(term: u64) -> highwater_storage::Vote {
    highwater_storage::Vote { term: Term(term), node: NodeId(1), committed: true }
}

pub fn new_entry(term: u64, index: u64, payload: NewPayload) -> NewEntry {
    NewEntry { id: id(term, index), payload }
}

/// Appends entries and waits until they are acknowledged.
pub async fn append(log: &Arc<RaftLog>, entries: Vec<NewEntry>) -> Result<(), String> {
    let (sender, receiver) = tokio::sync::oneshot::channel();
    log.append(entries, move |result| drop(sender.send(result))).map_err(|error| error.to_string())?;
    receiver.await.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
}

/// Saves a vote and waits until it is durable.
pub async fn save_vote(log: &Arc<RaftLog>, term: u64) -> Result<(), String> {
    let (sender, receiver) = tokio::sync::oneshot::channel();
    log.save_vote(vote(term), move |result| drop(sender.send(result)));
    receiver.await.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
}

/// Commits and applies all unapplied entries up to `index` (inclusive).
pub fn apply_to(log: &Arc<RaftLog>, index: u64) -> Result<(), String> {
    log.apply(commit(log, index)?, NOW).map(drop).map_err(|error| error.to_string())
}

/// Like [`apply_to`], but uses the write buffer where it can, as a node does. Needs a runtime with timers.
pub fn apply_buffered_to(log: &Arc<RaftLog>, index: u64) -> Result<(), String> {
    let (mut entries, mut results) = (VecDeque::from(commit(log, index)?), Vec::new());
    log.apply_in_memory(&mut entries, NOW, &mut results).map_err(|error| error.to_string())?;
    log.apply_from(&mut entries, NOW, &mut results).map_err(|error| error.to_string())
}

fn commit(log: &Arc<RaftLog>, index: u64) -> Result<Vec<Entry>, String> {
    let from = log.applied().0.map_or(0, |last| last.index.0 + 1);
    if from > index {
        return Ok(Vec::new());
    }
    let entries =
        log.entries(RaftIndex(from), RaftIndex(index + 1), usize::MAX).map_err(|error| error.to_string())?;
    log.save_committed(entries.last().map(|entry| entry.id));
    Ok(entries)
}

/// Returns the kind and payload of an entry as bytes, for comparison.
pub fn payload_bytes(payload: &Payload) -> Bytes {
    let (kind, bytes) = match payload {
        Payload::Blank => (0, Bytes::new()),
        Payload::Membership(bytes) => (1, bytes.clone()),
        Payload::Control(bytes) => (2, bytes.clone()),
        Payload::Batch(batch) => (3, batch.to_bytes()),
    };
    let mut out = vec![kind];
    out.extend_from_slice(&bytes);
    out.into()
}

/// A state machine whose state depends on all applied entries and their order. A control entry of eight bytes
/// moves the log start.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Chain {
    pub entries: u64,
    pub crc: u32,
}

impl Chain {
    pub fn take(&mut self, payload: &[u8]) {
        self.entries += 1;
        self.crc = crc32c::crc32c_append(self.crc, payload);
    }

    fn encode(self) -> Bytes {
        let mut out = self.entries.to_le_bytes().to_vec();
        out.extend_from_slice(&self.crc.to_le_bytes());
        out.into()
    }

    pub fn decode(state: &[u8]) -> Option<Self> {
        if state.is_empty() {
            return Some(Self::default());
        }
        let (entries, crc) = state.split_at_checked(8)?;
        Some(Self {
            entries: u64::from_le_bytes(entries.try_into().ok()?),
            crc: u32::from_le_bytes(crc.try_into().ok()?),
        })
    }
}

/// Returns the log start set by a control entry, or `None` for other entries.
pub fn log_start_in(payload: &Payload) -> Option<Offset> {
    match payload {
        Payload::Control(bytes) => Some(Offset(i64::from_le_bytes(bytes.as_ref().try_into().ok()?))),
        _ => None,
    }
}

impl Applier for Chain {
    fn apply(&mut self, entry: &Entry) -> Applied {
        self.take(&payload_bytes(&entry.payload));
        Applied { response: Bytes::new(), log_start: log_start_in(&entry.payload) }
    }

    fn snapshot(&self) -> Bytes {
        self.encode()
    }

    fn restore(&mut self, state: &[u8]) -> Result<(), RestoreError> {
        *self = Self::decode(state).ok_or_else(|| RestoreError(format!("{} bytes", state.len())))?;
        Ok(())
    }
}

/// Observable state of a group, for comparison before and after a restart.
#[derive(Debug, PartialEq, Eq)]
pub struct Seen {
    pub vote: Option<highwater_storage::Vote>,
    pub committed: Option<LogId>,
    pub purged: Option<LogId>,
    pub last: Option<LogId>,
    pub applied: Option<LogId>,
    pub state: Bytes,
    pub log_start: Offset,
    pub high_watermark: Offset,
    pub log_end: Offset,
    pub quarantine: Option<String>,
    pub entries: Vec<(LogId, Bytes)>,
}

/// Reads the observable state of a group.
///
/// # Panics
/// Panics if an entry that was not purged cannot be read.
pub fn look(log: &Arc<RaftLog>) -> Seen {
    try_look(log).unwrap_or_else(|error| panic!("{error}"))
}

/// Like [`look`], but returns an error if an entry cannot be read, which can happen after a power loss.
pub fn try_look(log: &Arc<RaftLog>) -> Result<Seen, LogError> {
    let (purged, last) = log.bounds();
    let (applied, state) = log.snapshot();
    let watermarks = log.watermarks();
    let mut entries = Vec::new();
    let first = purged.map_or(0, |purged| purged.index.0 + 1);
    for index in first..last.map_or(0, |last| last.index.0 + 1) {
        let entry = log.entry(RaftIndex(index))?;
        if let Payload::Batch(batch) = &entry.payload {
            batch.verify().unwrap_or_else(|error| panic!("entry {index} of {}: {error}", log.id()));
        }
        entries.push((entry.id, payload_bytes(&entry.payload)));
    }
    Ok(Seen {
        vote: log.vote(),
        committed: log.committed(),
        purged,
        last,
        applied,
        state,
        log_start: watermarks.log_start(),
        high_watermark: watermarks.high_watermark(),
        log_end: watermarks.log_end(),
        quarantine: log
            .quarantine()
            .map(str::to_owned)
            .or(log.lost_batches().first().map(|lost| format!("{lost:?}"))),
        entries,
    })
}
