//! Limits the memory of the requests with which followers catch up.
//!
//! What a follower gets while it keeps up is bounded by the produce requests in flight. But a node that returns needs up to
//! 4 MiB at a time in each of its partitions. The leader only maps these entries, and the follower has them in memory.
//!
//! A leader has an equal share of the limit for each other node, so a node whose disk hangs delays no other. If all nodes
//! have the same limit, the shares that a follower has on all its leaders add up to it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use highwater_types::NodeId;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A share has this many permits, whatever its size in bytes is at the moment.
const PERMITS: u32 = 1 << 16;

/// The memory for all followers of this node's leaders.
pub struct CatchUpMemory {
    bytes_max: AtomicUsize,
    shares: Mutex<BTreeMap<NodeId, Arc<Semaphore>>>,
}

impl CatchUpMemory {
    pub(crate) fn unlimited() -> Self {
        Self { bytes_max: usize::MAX.into(), shares: Mutex::default() }
    }

    /// Changes the limit.
    pub fn set(&self, bytes_max: usize) {
        self.bytes_max.store(bytes_max, Relaxed);
    }

    /// Waits for room in the share of one of `peers` nodes. A request that exceeds the share goes alone. Cancel-safe.
    pub(crate) async fn reserve(&self, follower: NodeId, peers: usize, bytes: usize) -> OwnedSemaphorePermit {
        let share_bytes = (self.bytes_max.load(Relaxed) / peers.max(1)).max(1) as u64;
        let permits = ((bytes as u64).min(share_bytes) * u64::from(PERMITS)).div_ceil(share_bytes) as u32;
        assert!(permits <= PERMITS, "{bytes} bytes would wait for ever for {permits} permits");
        let new_share = || Arc::new(Semaphore::new(PERMITS as usize));
        let share = Arc::clone(self.shares.lock().entry(follower).or_insert_with(new_share));
        share.acquire_many_owned(permits).await.expect("a share is never closed")
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn a_follower_that_fills_its_share_delays_only_itself() {
        let memory = CatchUpMemory::unlimited();
        memory.set(16);
        let reserve = |node, bytes| memory.reserve(NodeId(node), 2, bytes).now_or_never();
        let held = [reserve(1, 4).unwrap(), reserve(1, 4).unwrap()];
        assert!(reserve(1, 1).is_none());
        assert!(reserve(2, 100).is_some());
        drop(held);
        assert!(reserve(1, 8).is_some());
    }
}
