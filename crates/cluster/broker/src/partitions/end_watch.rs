//! Tells a reader of many partitions which of them have changed, so that its fetches can leave out the others.

use std::sync::Arc;

use highwater_node_runtime::request::TopicRef;
use highwater_partition::{DataWaiter, Isolation, ReadFrom, WaitRegistration};
use highwater_types::{Offset, PartitionIndex};
use tokio::sync::Notify;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep_until};

use super::Partitions;

/// Watches the ends of partitions that this node leads, for one reader.
pub struct EndWatcher {
    partitions: Arc<Partitions>,
    changed: Arc<Notify>,
}

/// A partition that the reader has read to its end.
#[derive(Debug)]
pub struct EndWatch {
    end: Offset,
    waiter: Arc<DataWaiter>,
    _registration: WaitRegistration,
}

impl EndWatcher {
    /// Creates a watcher without partitions.
    pub fn new(partitions: Arc<Partitions>) -> Self {
        Self { partitions, changed: Arc::default() }
    }

    /// Begins to watch for records at `end`. Returns `None` if the partition does not run here, or if `end` is cold.
    /// A watch outlasts its fetch, so it would download records for a reader that is not waiting.
    pub fn watch(
        &self,
        topic: &TopicRef,
        index: PartitionIndex,
        isolation: Isolation,
        end: Offset,
    ) -> Option<EndWatch> {
        let route = self.partitions.route(topic, index).ok().filter(|route| !route.partition.is_cold(end))?;
        let waiter = DataWaiter::sharing(Arc::clone(&self.changed));
        let _registration = route.partition.register_on(ReadFrom::Leader, isolation, &waiter, end);
        self.partitions.check_route(&route).ok()?;
        Some(EndWatch { end, waiter, _registration })
    }

    /// Waits until a watched partition may have changed. Returns `false` at the deadline, or if the node is shutting
    /// down. Cancel-safe.
    pub async fn wait(&self, deadline: Instant) -> bool {
        tokio::select! {
            biased;
            () = self.changed.notified() => {}
            () = sleep_until(deadline) => return false,
            () = self.partitions.stopping.cancelled() => return false,
        }
        // Other partitions of the same produce request are probably about to commit.
        yield_now().await;
        true
    }
}

impl EndWatch {
    /// Returns whether a long poll at this offset would still be waiting.
    pub fn is_waiting_at(&self, offset: Offset) -> bool {
        offset == self.end && !self.waiter.is_done()
    }
}
