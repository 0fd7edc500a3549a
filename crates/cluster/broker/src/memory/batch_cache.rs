//! Keeps batches that are being read in pages, so that each is verified and decompressed once.
//!
//! The cache never decides whether a record may be read. Each page passes the checks of the gateway and of the
//! partition, which then names the [`LogVersion`] to look for.
//!
//! The entries count toward the outbound budget. `has_room_for` gives them at most half of it, and the next sweep drops
//! them when it is exhausted.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use highwater_partition::LogVersion;
use highwater_records::{Batch, IndexedRecords};
use highwater_types::Offset;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::{OutboundBudget, OutboundBytes};

/// A consumer that takes longer for a page causes little work anyway.
const KEPT: Duration = Duration::from_secs(10);
/// A reader that has got the last record may use only a part of its page, and ask for the rest.
const KEPT_AFTER_LAST_RECORD: Duration = Duration::from_millis(100);
/// A full cache refuses a batch rather than evict one that was used this recently. Readers that take turns would
/// otherwise evict each batch just before its next page.
const PROTECTED: Duration = Duration::from_secs(1);
/// Much shorter than the time after which an exhausted budget disconnects slow clients.
const SWEEP_INTERVAL: Duration = Duration::from_millis(100);
/// Decoding less than this again costs less than the call that asks for it.
const ENTRY_BYTES_MIN: usize = 8 << 10;
/// Bounds the time for which a sweep holds the lock.
const ENTRIES_MAX: usize = 4096;

/// The node's partly read batches. Clones share them.
#[derive(Clone)]
pub struct BatchCache(Arc<Mutex<State>>);

struct State {
    budget: OutboundBudget,
    /// By base offset.
    entries: BTreeMap<(LogVersion, Offset), Entry>,
    bytes: usize,
    has_sweeper: bool,
}

struct Entry {
    records: Arc<IndexedRecords>,
    expires_at: Instant,
    memory: OutboundBytes,
}

impl BatchCache {
    /// Creates a cache. It runs a task only while it has entries.
    pub fn new(budget: OutboundBudget) -> Self {
        Self(Arc::new(Mutex::new(State { budget, entries: BTreeMap::new(), bytes: 0, has_sweeper: false })))
    }

    /// Returns the batch that spans an offset.
    pub fn find(&self, version: LogVersion, offset: Offset) -> Option<Arc<IndexedRecords>> {
        let state = self.0.lock();
        let ((found, _), entry) = state.entries.range(..=(version, offset)).next_back()?;
        (*found == version && offset < entry.records.batch().next_offset()).then(|| Arc::clone(&entry.records))
    }

    /// Like [`BatchCache::find`], for the batch as the log has it.
    pub fn find_stored(&self, version: LogVersion, offset: Offset) -> Option<Batch> {
        self.find(version, offset).map(|records| records.batch().clone())
    }

    /// Keeps a batch for a reader that continues at `next_offset`, if there is room.
    pub fn keep(&self, version: LogVersion, records: Arc<IndexedRecords>, next_offset: Offset) {
        let bytes = records.memory_bytes();
        if bytes < ENTRY_BYTES_MIN {
            return;
        }
        let (key, now) = ((version, records.batch().base_offset()), Instant::now());
        let kept = if next_offset < records.batch().next_offset() { KEPT } else { KEPT_AFTER_LAST_RECORD };
        let mut state = self.0.lock();
        if let Some(replaced) = state.entries.remove(&key) {
            state.bytes -= replaced.memory.bytes();
        }
        if !state.has_room_for(bytes) {
            state.retain(|entry| entry.expires_at + PROTECTED > now + KEPT);
        }
        if !state.has_room_for(bytes) {
            return;
        }
        let entry = Entry { records, expires_at: now + kept, memory: state.budget.count(bytes) };
        state.entries.insert(key, entry);
        state.bytes += bytes;
        if !std::mem::replace(&mut state.has_sweeper, true) {
            tokio::spawn(sweep_until_empty(Arc::downgrade(&self.0)));
        }
    }
}

impl State {
    fn has_room_for(&self, bytes: usize) -> bool {
        let capacity = self.budget.capacity_bytes();
        self.entries.len() < ENTRIES_MAX
            && self.bytes + bytes <= capacity / 2
            && self.budget.held_bytes() + bytes < capacity
    }

    fn retain(&mut self, stays: impl Fn(&Entry) -> bool) {
        self.entries.retain(|_, entry| stays(entry));
        self.bytes = self.entries.values().map(|entry| entry.memory.bytes()).sum();
    }
}

async fn sweep_until_empty(cache: Weak<Mutex<State>>) {
    loop {
        sleep(SWEEP_INTERVAL).await;
        let Some(shared) = cache.upgrade() else { return };
        let mut state = shared.lock();
        let (now, is_wanted_back) = (Instant::now(), state.budget.is_exhausted());
        state.retain(|entry| entry.expires_at > now && !is_wanted_back);
        if state.entries.is_empty() {
            state.has_sweeper = false;
            return;
        }
    }
}
