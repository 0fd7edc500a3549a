//! State shared by a consumer and its subscription. The consumer adds and removes partitions at any time, and
//! reports how many bytes it has consumed. The subscription applies these changes.
//!
//! Invariants:
//! - Cursor ids are never reused, so pushes for a removed cursor are always recognized, no matter how late
//!   they are received.
//! - The size of the set is bounded. It contains only the partitions that are being read now, and those that
//!   were being read when the subscription last applied changes.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::consumer::StartPosition;
use crate::error::ClientError;
use crate::topic::PartitionKey;

/// Identifies a cursor. A cursor reads one partition from a start position until it is removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct CursorId(pub(crate) u64);

/// The changes that the subscription has not applied yet.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    pub(crate) added: BTreeMap<CursorId, (PartitionKey, StartPosition, Option<u64>)>,
    pub(crate) removed: BTreeSet<CursorId>,
    /// Number of consumed bytes for each cursor.
    pub(crate) consumed: BTreeMap<CursorId, u64>,
}

#[derive(Debug, Default)]
struct Inner {
    next_id: u64,
    live: BTreeSet<CursorId>,
    changes: Changes,
    last_error: Option<ClientError>,
}

/// Set of partitions read by a reader.
#[derive(Debug, Default)]
pub(crate) struct ReadSet {
    inner: Mutex<Inner>,
    changed: Notify,
}

impl ReadSet {
    /// Adds a cursor that reads a partition from `start`. Any previous cursor for the partition must be
    /// removed first.
    /// `leader_epoch` is the one in which `start` was last valid, if that is known.
    pub(crate) fn add(&self, key: PartitionKey, start: StartPosition, leader_epoch: Option<u64>) -> CursorId {
        let mut inner = self.inner.lock();
        let id = CursorId(inner.next_id);
        inner.next_id += 1;
        inner.live.insert(id);
        inner.changes.added.insert(id, (key, start, leader_epoch));
        self.changed.notify_one();
        id
    }

    /// Removes a cursor, so that none of its remaining records are delivered. Does nothing if it was already
    /// removed.
    pub(crate) fn remove(&self, id: CursorId) {
        let mut inner = self.inner.lock();
        if inner.live.remove(&id) {
            if inner.changes.added.remove(&id).is_none() {
                inner.changes.removed.insert(id);
            }
            self.changed.notify_one();
        }
    }

    pub(crate) fn is_live(&self, id: CursorId) -> bool {
        self.inner.lock().live.contains(&id)
    }

    /// Adds `bytes` to a cursor's consumed bytes.
    pub(crate) fn on_consumed(&self, id: CursorId, bytes: u64) {
        *self.inner.lock().changes.consumed.entry(id).or_default() += bytes;
        self.changed.notify_one();
    }

    /// Sets or clears the error currently preventing the reader from reading.
    pub(crate) fn set_last_error(&self, last_error: Option<ClientError>) {
        self.inner.lock().last_error = last_error;
    }

    /// Returns the error currently preventing the reader from reading, if any.
    pub(crate) fn last_error(&self) -> Option<ClientError> {
        self.inner.lock().last_error.clone()
    }

    /// Takes the changes made since the last call.
    pub(crate) fn take_changes(&self) -> Changes {
        std::mem::take(&mut self.inner.lock().changes)
    }

    /// Waits for changes. Cancel-safe.
    pub(crate) async fn changed(&self) {
        self.changed.notified().await;
    }
}
