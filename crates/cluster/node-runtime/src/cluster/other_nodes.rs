//! Waits for other nodes: until they have this node's metadata, or until it is clear whether they are alive.
//!
//! A node that has failed or lags behind delays a caller once, for a short time. It never makes a call fail.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use highwater_consensus::Fitness;
use highwater_types::{NodeId, ProcessEpoch};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::{Cluster, leader_hint};
use crate::error::BrokerError;

/// Maximum time that a node has to apply a committed change. It normally needs a millisecond.
const APPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for which nobody waits for a node that has missed this timeout, for example because its disk hangs.
const LAGGING_FOR: Duration = Duration::from_secs(60);
/// A node that is unreachable for less than this may not have noticed it, and would not catch up by itself. It happens
/// when one of the two nodes stalls for just longer than a promise of support lasts.
const UNNOTICED_LAPSE_MAX: Duration = Duration::from_secs(1);
/// Interval between two looks at a node's liveness. Nodes ping each other every 75 ms.
const LIVENESS_INTERVAL: Duration = Duration::from_millis(25);
/// Maximum time to find out whether a node is alive. A failed node counts as reachable for less than a second.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// The result of [`Cluster::probe`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Probed {
    /// This process runs on the node.
    Runs(ProcessEpoch),
    Failed,
    /// Pings pass in only one direction, so the node is alive, but its process is not certain.
    Unclear,
}

impl Probed {
    /// Returns whether a process of the node has ended, as far as this node can tell.
    pub fn has_ended(self, process: ProcessEpoch) -> bool {
        match self {
            Self::Runs(current) => current != process,
            Self::Failed => true,
            Self::Unclear => false,
        }
    }
}

/// What this node knows about the metadata of the other nodes.
#[derive(Default)]
pub(super) struct OtherNodes {
    progress: Mutex<BTreeMap<NodeId, Progress>>,
    /// The number of reconnections when this node last caught up.
    caught_up_after: AtomicU64,
}

#[derive(Clone, Copy)]
enum Progress {
    Applied { version: u64 },
    Lagging { since: Instant },
}

impl Cluster {
    /// Waits until all reachable nodes have applied the metadata that this node has now. Cancel-safe.
    pub async fn wait_for_other_nodes(&self) {
        let image = self.image();
        join_all(image.nodes().map(|node| self.wait_for_node(node.id, image.version().0))).await;
    }

    async fn wait_for_node(&self, node: NodeId, wanted: u64) {
        let is_needless = self.other_nodes.progress.lock().get(&node).is_some_and(|progress| match progress {
            Progress::Applied { version } => *version >= wanted,
            Progress::Lagging { since } => since.elapsed() < LAGGING_FOR,
        });
        let may_feel_in_touch = || self.host.unreachable_for(node) < UNNOTICED_LAPSE_MAX;
        let is_awaited = node != self.node() && !is_needless && may_feel_in_touch();
        let Some(other) = leader_hint(&self.image(), node).filter(|_| is_awaited) else { return };
        let has_failed = async {
            while may_feel_in_touch() {
                sleep(LIVENESS_INTERVAL).await;
            }
        };
        let progress = tokio::select! {
            biased;
            applied = timeout(APPLY_TIMEOUT, self.remote.await_metadata(&other.address, wanted)) => match applied {
                Ok(Ok(())) => Progress::Applied { version: wanted },
                Ok(Err(_)) => return,
                Err(_) => {
                    tracing::warn!(%node, "a node lags behind the cluster's metadata, so it may route messages by old bindings");
                    Progress::Lagging { since: Instant::now() }
                }
            },
            () = has_failed => return,
        };
        self.other_nodes.progress.lock().insert(node, progress);
    }

    /// Finds out which process runs on a node now. A node counts as reachable for a moment after its failure, so this
    /// waits until it answers a ping or that moment is over. Cancel-safe.
    pub async fn probe(&self, node: NodeId) -> Probed {
        let began = Instant::now();
        loop {
            let has_answered =
                node == self.node() || self.host.last_heard(node).is_some_and(|age| age < began.elapsed());
            match self.process_epoch(node) {
                Some(epoch) if has_answered => return Probed::Runs(epoch),
                None if !self.is_reachable(node) => return Probed::Failed,
                _ if began.elapsed() >= PROBE_TIMEOUT => return Probed::Unclear,
                _ => sleep(LIVENESS_INTERVAL).await,
            }
        }
    }

    /// Returns whether another node has failed within the given time. Takes up to a second to find out.
    pub async fn has_lost_node(&self, within: Duration) -> bool {
        let is_lost = async |node| {
            self.probe(node).await == Probed::Failed
                && self.host.last_heard(node).is_some_and(|age| age < within)
        };
        let nodes: Vec<NodeId> = self.image().nodes().map(|node| node.id).collect();
        join_all(nodes.into_iter().map(is_lost)).await.contains(&true)
    }

    /// Returns how fit a node is to lead, as far as this node knows.
    pub fn fitness(&self, node: NodeId) -> Fitness {
        self.host.fitness(node)
    }

    /// Returns whether clients should ask another node for the leaders: this one reaches no majority, has given way, or is
    /// read-only and so follows no other node.
    pub fn is_out_of_touch(&self) -> bool {
        self.host.is_out_of_touch() || (self.metadata_group.is_quarantined() && self.image().nodes().len() > 1)
    }

    /// Refreshes the metadata if other nodes may have changed it without waiting for this node: because it has just
    /// started, is out of touch with the metadata leader, or has been out of touch with any node. Returns whether it has.
    ///
    /// # Errors
    /// Returns an error if no metadata leader responds in time.
    pub async fn catch_up(&self) -> Result<bool, BrokerError> {
        let leader = self.metadata_group.live_leader();
        let is_in_touch = self.is_registered() && leader.is_some_and(|leader| self.is_reachable(leader));
        // Pings return sooner than the changes that were missed.
        let reconnections = self.host.reconnections();
        let caught_up_after = &self.other_nodes.caught_up_after;
        if is_in_touch && reconnections <= caught_up_after.load(Ordering::Acquire) {
            return Ok(false);
        }
        self.refresh().await?;
        caught_up_after.fetch_max(reconnections, Ordering::Release);
        Ok(true)
    }
}
