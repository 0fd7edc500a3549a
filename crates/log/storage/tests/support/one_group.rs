//! A store with one group on a simulated disk, which remembers what it has acknowledged.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use bytes::Bytes;
use highwater_storage::disk::SimDisk;
use highwater_storage::{Durability, LogId, NewPayload, RaftLog, Store, layout};
use highwater_types::RaftIndex;

use super::*;

/// With the small journal of these tests, a commit is large from 256 bytes on.
pub const LARGE: usize = 3000;
pub const SMALL: usize = 20;
pub const SEGMENT_BYTES: u64 = 20_000;
/// A power cut keeps or loses each unsynced page by chance.
pub const SEEDS: u64 = 20;

/// An entry's id and payload.
pub type Acknowledged = (LogId, Bytes);

/// A store with one group, whose first segment exists.
pub struct Node {
    pub disk: SimDisk,
    pub random: Seeded,
    pub store: Arc<Store>,
    pub log: Arc<RaftLog>,
    pub failures: Arc<AtomicUsize>,
    /// The entries that a restart must find.
    pub acknowledged: Vec<Acknowledged>,
}

impl Node {
    pub fn new(seed: u64) -> Self {
        let node = Self::without_direct_writes(seed, Durability::Fsync);
        node.store.allow_direct_writes();
        node
    }

    pub fn without_direct_writes(seed: u64, durability: Durability) -> Self {
        let (disk, random, (options, failures)) =
            (SimDisk::new(seed), Seeded::new(seed), options(small_journal()));
        let store = Store::open(Arc::new(disk.for_process()), &options, &random).unwrap();
        let log = store.create_group(partition(1), group_options(durability, SEGMENT_BYTES)).unwrap();
        log.install(Box::new(Chain::default())).unwrap();
        drop(log.reserve(SMALL).unwrap());
        Self { disk, random, store, log, failures, acknowledged: Vec::new() }
    }

    /// Queues the next entry, and returns a future for its acknowledgement.
    pub fn submit(
        &self,
        term: u64,
        bytes: usize,
    ) -> impl Future<Output = Result<Acknowledged, String>> + use<> {
        let index = self.log.bounds().1.map_or(0, |last| last.index.0 + 1);
        let (sender, receiver) = tokio::sync::oneshot::channel();
        let entry = new_entry(term, index, NewPayload::Proposed(batch(&self.random, bytes)));
        self.log.append([entry], move |result| drop(sender.send(result))).unwrap();
        let entry = self.log.entry(RaftIndex(index)).unwrap();
        async move {
            receiver.await.unwrap().map_err(|error| error.to_string())?;
            Ok((entry.id, payload_bytes(&entry.payload)))
        }
    }

    /// Returns whether the batch has bypassed the journal.
    pub async fn append(&mut self, term: u64, bytes: usize) -> Result<bool, String> {
        let before = self.store.metrics().direct_bytes;
        let entry = self.submit(term, bytes).await?;
        self.acknowledged.push(entry);
        Ok(self.store.metrics().direct_bytes > before)
    }

    pub fn apply_all(&self) -> Result<(), String> {
        apply_to(&self.log, self.log.bounds().1.unwrap().index.0)
    }

    pub fn restart(&self) -> Arc<RaftLog> {
        self.disk.crash();
        open(self.disk.for_process(), &self.random).unwrap().group(partition(1)).unwrap()
    }

    /// The second start finds only the copies that the first one has made.
    pub fn assert_survives_power_cuts(&self, what: &str) {
        for _ in 0..2 {
            let seen = look(&self.restart());
            assert_eq!(seen.quarantine, None, "{what}");
            assert!(seen.entries.starts_with(&self.acknowledged), "{what}: the log ends at {:?}", seen.last);
        }
    }
}

pub fn first_segment() -> PathBuf {
    layout::group_directory(partition(1)).join(format!("{:020}.log", 0))
}
