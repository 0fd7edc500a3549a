//! Postpones the heartbeat that carries a commit index while small batches keep arriving.
//!
//! Later entries carry the commit index (`commit_steps.rs`), so only the end of a series needs a heartbeat. For
//! a small batch, that heartbeat costs almost as much as the entry. It therefore waits until the writes pause.
//!
//! ```text
//!           write               check               check: wakes the group
//!   quiet ─────────▶ written ─────────▶ pausing ──────────────────────────▶ quiet
//!                            ◀─────────
//!                               write
//! ```
//!
//! Invariant: a group that is not quiet is once in the list of [`BusyGroups`], and is woken when it becomes quiet.

use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicUsize};
use std::sync::{Arc, Weak};
use std::time::Duration;

use highwater_types::RaftGroupId;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::sleep;

use super::Driver;
use crate::openraft_adapter::leader_flush::LeaderFlush;
use crate::raft_host::RaftHost;

/// A partition with ten batches per second rarely pauses for this long.
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(250);
/// The more groups share the node, the longer each of them waits for its next batch.
const CHECK_INTERVAL_PER_GROUP: Duration = Duration::from_millis(25);
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(1);
/// Followers keep entries in memory until they learn of the commit. A heartbeat adds little to a larger write.
const SMALL_WRITE_BYTES_MAX: usize = 128 << 10;

const QUIET: u8 = 0;
const PAUSING: u8 = 1;
const WRITTEN: u8 = 2;

/// The recent writes to a group that this node leads.
#[derive(Default)]
pub(crate) struct WriteActivity {
    state: AtomicU8,
    /// Whether consumers wait on a follower, which must therefore learn of each commit soon.
    has_follower_readers: AtomicBool,
    lease_renewals: AtomicUsize,
    /// Notified when the log has grown, or the group has become quiet.
    changed: Notify,
    pub(crate) flush: LeaderFlush,
}

/// The groups that are not quiet.
#[derive(Default)]
pub(super) struct BusyGroups {
    list: Mutex<Vec<(RaftGroupId, Arc<WriteActivity>)>>,
    added: Notify,
}

impl WriteActivity {
    pub(crate) fn is_busy(&self) -> bool {
        self.state.load(SeqCst) != QUIET
    }

    pub(crate) fn expect_follower_readers(&self) {
        self.has_follower_readers.store(true, SeqCst);
    }

    pub(crate) fn note_appended(&self) {
        self.changed.notify_waiters();
    }

    /// Waits until the group is quiet, or `has_entries` holds after an append. Cancel-safe.
    pub(crate) async fn until_quiet_or(&self, has_entries: impl Fn() -> bool) {
        self.until(|| !self.is_busy() || has_entries()).await;
    }

    /// Waits until a condition holds, which only an append or the end of a series of writes may change. Cancel-safe.
    pub(crate) async fn until(&self, condition: impl Fn() -> bool) {
        loop {
            let changed = self.changed.notified();
            if condition() {
                return;
            }
            changed.await;
        }
    }

    /// Until the guard is dropped, heartbeats need not deliver the commit index, because an entry follows them.
    pub(crate) fn note_lease_renewal(&self) -> impl Drop {
        struct Renewal<'a>(&'a AtomicUsize);
        impl Drop for Renewal<'_> {
            fn drop(&mut self) {
                let renewals = self.0.fetch_sub(1, SeqCst);
                assert_ne!(renewals, 0, "a renewal of the lease ends that was not counted");
            }
        }
        self.lease_renewals.fetch_add(1, SeqCst);
        Renewal(&self.lease_renewals)
    }

    pub(crate) fn is_renewing_lease(&self) -> bool {
        self.lease_renewals.load(SeqCst) > 0
    }
}

impl Driver {
    /// Wakes the group now, or when its small writes pause. `batch_bytes` is `None` for a write with a command.
    pub(crate) fn note_write(
        &self,
        group: RaftGroupId,
        activity: &Arc<WriteActivity>,
        batch_bytes: Option<usize>,
    ) {
        let is_small = batch_bytes.is_some_and(|bytes| bytes <= SMALL_WRITE_BYTES_MAX);
        if !is_small || activity.has_follower_readers.load(SeqCst) {
            self.wake(group);
        } else if activity.state.swap(WRITTEN, SeqCst) == QUIET {
            let mut list = self.busy.list.lock();
            debug_assert!(
                !list.iter().any(|(_, listed)| Arc::ptr_eq(listed, activity)),
                "group {group} was quiet, but is listed"
            );
            list.push((group, Arc::clone(activity)));
            drop(list);
            self.busy.added.notify_one();
        }
    }
}

/// Wakes each group whose writes have paused, until the host is dropped.
pub(crate) async fn wake_quiet_groups(host: Weak<RaftHost>) {
    while let Some(driver) = host.upgrade().map(|host| Arc::clone(host.driver())) {
        while driver.busy.list.lock().is_empty() {
            driver.busy.added.notified().await;
        }
        let groups = u32::try_from(driver.busy.list.lock().len()).unwrap_or(u32::MAX);
        sleep((CHECK_INTERVAL_PER_GROUP * groups).clamp(CHECK_INTERVAL_MIN, CHECK_INTERVAL_MAX)).await;
        driver.busy.list.lock().retain(|(group, activity)| {
            let before = activity.state.fetch_sub(1, SeqCst);
            assert_ne!(before, QUIET, "group {group} is listed only while it is busy");
            if before == PAUSING {
                activity.flush.release(None);
                activity.changed.notify_waiters();
                driver.wake(*group);
            }
            before == WRITTEN
        });
    }
}
