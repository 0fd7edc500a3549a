//! Readers waiting for new records. Each reader registers with one or more partitions and has a counter of the
//! bytes that it still needs. New records in any of these partitions reduce the counter by their size. The
//! reader is woken once, when the counter reaches 0.
//!
//! A waiter can instead watch some keys. The appender wakes it when a batch with one of them completes, so a write
//! costs nothing for the watchers of other keys.
//!
//! Waiters have no deadline. Readers must enforce their own deadlines.

use std::collections::BTreeMap;
use std::fmt;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Poll;

use highwater_archive::Download;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::AbortHandle;

/// A reader waiting for records from one or more partitions.
#[derive(Debug)]
pub struct DataWaiter {
    /// Number of bytes that the reader still needs. 0 once the reader has been woken.
    remaining_bytes: AtomicU64,
    woken: Arc<Notify>,
}

impl DataWaiter {
    /// Creates a waiter for `min_bytes` new bytes. 0 is treated as 1.
    pub fn new(min_bytes: usize) -> Arc<Self> {
        let remaining = u64::try_from(min_bytes.max(1)).unwrap_or(u64::MAX);
        Arc::new(Self { remaining_bytes: AtomicU64::new(remaining), woken: Arc::default() })
    }

    /// Creates a waiter for any new record. A reader with one waiter for each partition lets them share `woken`, and
    /// learns from [`DataWaiter::is_done`] which partitions to read.
    pub fn sharing(woken: Arc<Notify>) -> Arc<Self> {
        Arc::new(Self { remaining_bytes: AtomicU64::new(1), woken })
    }

    /// Waits until enough bytes are readable, or until the reader must fetch again for another reason.
    /// Cancel-safe.
    pub async fn wait(&self) {
        if !self.is_done() {
            self.woken.notified().await;
        }
    }

    /// Returns whether the waiter has been woken.
    pub fn is_done(&self) -> bool {
        self.remaining_bytes.load(Ordering::Acquire) == 0
    }

    /// Wakes the reader, no matter how many bytes it still needs.
    pub fn wake(&self) {
        if self.remaining_bytes.swap(0, Ordering::AcqRel) != 0 {
            self.woken.notify_one();
        }
    }

    /// Subtracts newly readable bytes from `remaining_bytes`, and wakes the reader when the counter reaches 0.
    /// Returns true if the counter is 0.
    fn count(&self, bytes: u64) -> bool {
        let before = self
            .remaining_bytes
            .try_update(Ordering::AcqRel, Ordering::Acquire, |left| Some(left.saturating_sub(bytes)))
            .unwrap_or_default();
        if before != 0 && before <= bytes {
            self.woken.notify_one();
        }
        before <= bytes
    }
}

/// The waiters registered with one partition.
#[derive(Default)]
pub(crate) struct Waiters {
    list: Mutex<List>,
}

#[derive(Default)]
struct List {
    next_id: u64,
    waiting: BTreeMap<u64, Arc<DataWaiter>>,
    /// By the murmur2 hash of a key, and by id.
    watching: BTreeMap<(u32, u64), Arc<DataWaiter>>,
    /// Set once the partition has stopped. New waiters are then woken immediately.
    closed: bool,
}

impl List {
    /// Returns the id of a new waiter.
    fn admit(&mut self, waiter: &DataWaiter) -> u64 {
        if self.closed {
            waiter.wake();
        }
        self.next_id += 1;
        self.next_id
    }
}

impl Waiters {
    /// Registers a waiter until it has been woken or the returned registration is dropped.
    pub(crate) fn register(self: &Arc<Self>, waiter: Arc<DataWaiter>) -> WaitRegistration {
        let mut list = self.list.lock();
        let id = list.admit(&waiter);
        list.waiting.insert(id, waiter);
        WaitRegistration { waiters: Arc::clone(self), id, key_hashes: None, download: None }
    }

    /// Like [`Waiters::register`], for the keys with these murmur2 hashes.
    pub(crate) fn register_keys(
        self: &Arc<Self>,
        waiter: Arc<DataWaiter>,
        hashes: Arc<[u32]>,
    ) -> WaitRegistration {
        let mut list = self.list.lock();
        let id = list.admit(&waiter);
        list.watching.extend(hashes.iter().map(|hash| ((*hash, id), Arc::clone(&waiter))));
        WaitRegistration { waiters: Arc::clone(self), id, key_hashes: Some(hashes), download: None }
    }

    pub(crate) fn wake_keys(&self, hashes: &[u32]) {
        if hashes.is_empty() {
            return;
        }
        let list = self.list.lock();
        for hash in hashes.iter().take_while(|_| !list.watching.is_empty()) {
            list.watching.range((*hash, 0)..=(*hash, u64::MAX)).for_each(|(_, waiter)| waiter.wake());
        }
    }

    pub(crate) fn wake_all_keys(&self) {
        std::mem::take(&mut self.list.lock().watching).into_values().for_each(|waiter| waiter.wake());
    }

    /// Reports newly readable bytes to every waiter.
    pub(crate) fn advance(&self, bytes: u64) {
        self.list.lock().waiting.retain(|_, waiter| !waiter.count(bytes));
    }

    /// Wakes all waiters, no matter how many bytes they still need.
    pub(crate) fn wake_all(&self) {
        self.wake_readers_of_log();
        self.wake_all_keys();
    }

    /// Wakes all waiters but those that watch keys.
    pub(crate) fn wake_readers_of_log(&self) {
        for waiter in std::mem::take(&mut self.list.lock().waiting).into_values() {
            waiter.wake();
        }
    }

    /// Returns whether there are no waiters.
    pub(crate) fn is_empty(&self) -> bool {
        let list = self.list.lock();
        list.waiting.is_empty() && list.watching.is_empty()
    }

    /// Wakes all waiters. New waiters are woken as soon as they register.
    pub(crate) fn close(&self) {
        self.list.lock().closed = true;
        self.wake_all();
    }

    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.list.lock().waiting.len()
    }
}

/// Keeps a waiter registered with a partition. Dropping the registration removes the waiter.
#[must_use = "dropping the registration removes the waiter"]
pub struct WaitRegistration {
    waiters: Arc<Waiters>,
    id: u64,
    key_hashes: Option<Arc<[u32]>>,
    download: Option<AbortHandle>,
}

impl WaitRegistration {
    /// Wakes a reader of cold records. Once it is woken or gone, its other partitions give up their turns to download.
    pub(crate) fn wake_after(&mut self, download: Download, waiter: Arc<DataWaiter>) {
        let task = tokio::spawn(async move {
            let mut wait = pin!(download.wait());
            poll_fn(|context| if waiter.is_done() { Poll::Ready(()) } else { wait.as_mut().poll(context) })
                .await;
            waiter.wake();
        });
        self.download = Some(task.abort_handle());
    }
}

impl Drop for WaitRegistration {
    fn drop(&mut self) {
        if let Some(download) = &self.download {
            download.abort();
        }
        let mut list = self.waiters.list.lock();
        match &self.key_hashes {
            Some(hashes) => hashes.iter().for_each(|hash| drop(list.watching.remove(&(*hash, self.id)))),
            None => drop(list.waiting.remove(&self.id)),
        }
    }
}

impl fmt::Debug for WaitRegistration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WaitRegistration").field("id", &self.id).finish_non_exhaustive()
    }
}
