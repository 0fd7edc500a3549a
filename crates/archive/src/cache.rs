//! Keeps downloaded parts of objects in a bounded amount of memory.
//!
//! A part that somebody is still reading is never evicted. If there are too many readers, some wait. Otherwise, they would evict
//! each other's parts, and none might advance.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::{Archive, ArchiveError};

/// One in this many bytes is for parts that have been read. They serve a second reader close behind.
const UNUSED_ONE_IN: u64 = 7;
/// Each part counts as at least this, which limits their number.
const PART_BYTES_MIN: u64 = 64 << 10;
/// After this time without a read, its reader counts as gone.
const ABANDONED_AFTER: Duration = Duration::from_secs(3);
const DROPPED_AFTER: Duration = Duration::from_secs(60);
/// Readers get the same error for this long, so that their retries do not flood the bucket.
const RETRY_AFTER: Duration = Duration::from_secs(1);
const ROOM_INTERVAL: Duration = Duration::from_millis(50);

/// The key of an object, and the start and the end of a part.
type Name = (String, u64, u64);
type Outcome = watch::Receiver<Option<Result<Bytes, ArchiveError>>>;

pub(crate) struct Cache {
    parts: Mutex<BTreeMap<Name, Part>>,
    in_use_bytes_max: u64,
    unused_bytes_max: u64,
}

struct Part {
    outcome: Outcome,
    bytes: u64,
    used_at: Instant,
    is_finished: bool,
    /// When a reader first got an error from it.
    failed_at: Option<Instant>,
}

/// Why a part is wanted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Need {
    /// Small, and needed to find the parts that are in use already. It never waits for room.
    Index,
    Now,
    /// Leaves half of the memory to other readers.
    Soon,
}

/// A download that a reader needs, or its wait for memory. The download goes on if this is dropped.
#[derive(Debug)]
pub struct Download(Option<Outcome>);

impl Download {
    /// Waits until it is worth repeating the read. Cancel-safe.
    pub async fn wait(mut self) {
        if let Some(outcome) = &mut self.0
            && outcome.wait_for(Option::is_some).await.is_ok()
        {
            return;
        }
        sleep(ROOM_INTERVAL).await;
    }
}

impl Part {
    fn is_in_use(&self) -> bool {
        self.outcome.borrow().is_none() || !self.is_finished && self.used_at.elapsed() < ABANDONED_AFTER
    }
}

impl Cache {
    pub(crate) fn new(bytes_max: u64) -> Self {
        let unused_bytes_max = bytes_max / UNUSED_ONE_IN;
        Self { parts: Mutex::default(), in_use_bytes_max: bytes_max - unused_bytes_max, unused_bytes_max }
    }

    /// Returns the outcome of a part's download, or starts it.
    pub(crate) fn get(
        &self,
        archive: &Arc<Archive>,
        key: &str,
        range: Range<u64>,
        need: Need,
    ) -> Result<Result<Bytes, ArchiveError>, Download> {
        let (mut parts, name, now) = (self.parts.lock(), name(key, &range), Instant::now());
        if let Some(part) =
            parts.get_mut(&name).filter(|part| part.failed_at.is_none_or(|at| now < at + RETRY_AFTER))
        {
            part.used_at = now;
            let outcome = part.outcome.borrow().clone();
            if matches!(outcome, Some(Err(_))) {
                part.failed_at.get_or_insert(now);
            }
            return outcome.ok_or_else(|| Download(Some(part.outcome.clone())));
        }
        parts.remove(&name);
        let bytes = (range.end - range.start).max(PART_BYTES_MIN);
        let in_use: u64 = parts.values().filter(|part| part.is_in_use()).map(|part| part.bytes).sum();
        let room = self.in_use_bytes_max / if need == Need::Soon { 2 } else { 1 };
        // A part that is larger than a small cache is read alone.
        let is_alone = need == Need::Now && in_use == 0;
        if need != Need::Index && !is_alone && in_use + bytes > room {
            return Err(Download(None));
        }
        evict(&mut parts, self.unused_bytes_max);
        let ((sender, outcome), archive, key) = (watch::channel(None), Arc::clone(archive), key.to_owned());
        tokio::spawn(async move { sender.send_replace(Some(archive.get(&key, Some(range), bytes).await)) });
        parts.insert(
            name,
            Part {
                outcome: outcome.clone(),
                bytes,
                used_at: now,
                is_finished: need == Need::Index,
                failed_at: None,
            },
        );
        Err(Download(Some(outcome)))
    }

    pub(crate) fn has(&self, key: &str, range: &Range<u64>) -> bool {
        self.parts.lock().contains_key(&name(key, range))
    }

    /// Notes that a reader has reached the end of a part.
    pub(crate) fn finish(&self, key: &str, range: &Range<u64>) {
        self.parts.lock().entry(name(key, range)).and_modify(|part| part.is_finished = true);
    }

    /// Lets a part with a wrong checksum be downloaded again.
    pub(crate) fn distrust(&self, key: &str, range: &Range<u64>) {
        self.parts
            .lock()
            .entry(name(key, range))
            .and_modify(|part| part.failed_at = part.failed_at.or(Some(Instant::now())));
    }

    pub(crate) fn drop_idle(&self) {
        self.parts.lock().retain(|_, part| part.is_in_use() || part.used_at.elapsed() < DROPPED_AFTER);
    }
}

fn name(key: &str, range: &Range<u64>) -> Name {
    (key.to_owned(), range.start, range.end)
}

/// Keeps the most recently used of the parts that nobody reads.
fn evict(parts: &mut BTreeMap<Name, Part>, unused_bytes_max: u64) {
    let mut unused: Vec<_> = parts.iter().filter(|(_, part)| !part.is_in_use()).collect();
    unused.sort_by_key(|(_, part)| part.used_at);
    let mut kept_bytes = 0;
    let surplus = unused.into_iter().rev().skip_while(|(_, part)| {
        kept_bytes += part.bytes;
        kept_bytes <= unused_bytes_max
    });
    for name in surplus.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
        parts.remove(&name);
    }
}
