//! Tells a busy leader's core of its own sync together with the first follower's acknowledgement.
//!
//! The leader's sync usually ends first. It cannot commit anything alone, so it is not worth waking a worker and the core.
//!
//! [`LeaderFlush::synced`] holds a sync back only if no follower has any of its entries. The next acknowledgement
//! releases it, or else the moment at which the group becomes quiet.
//!
//! Invariant: syncs are reported in log order (R15), so the latest one covers those that it replaces.

use highwater_storage::LogId;
use openraft::storage::IOFlushed;
use parking_lot::Mutex;

use super::type_config::Types;

/// The syncs of one group that its core does not know of yet.
#[derive(Default)]
pub(crate) struct LeaderFlush(Mutex<State>);

#[derive(Default)]
struct State {
    /// The last entry that any follower has acknowledged.
    replicated: Option<LogId>,
    /// The first entry of the latest sync.
    synced: Option<LogId>,
    /// The latest sync, which covers the earlier ones.
    held: Option<IOFlushed<Types>>,
}

impl LeaderFlush {
    /// Reports that the entries from `first` on are durable here. `is_busy` runs under the lock, so that the release
    /// for a quiet group cannot be missed.
    pub(super) fn synced(&self, first: LogId, callback: IOFlushed<Types>, is_busy: impl FnOnce() -> bool) {
        let mut state = self.0.lock();
        let before = state.synced.replace(first);
        assert!(before < Some(first), "the sync of {first} is reported after that of {before:?}");
        if state.replicated < Some(first) && is_busy() {
            state.held = Some(callback);
        } else {
            drop(state);
            callback.io_completed(Ok(()));
        }
    }

    /// Call this when a follower has stored the entries up to `replicated`, and with `None` when the group is quiet.
    pub(crate) fn release(&self, replicated: Option<LogId>) {
        let mut state = self.0.lock();
        state.replicated = state.replicated.max(replicated);
        let held = state.held.take();
        drop(state);
        if let Some(callback) = held {
            callback.io_completed(Ok(()));
        }
    }
}
