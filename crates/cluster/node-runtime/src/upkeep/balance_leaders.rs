//! Balances leadership: if another replica leads a partition, transfers leadership back to the partition's
//! preferred leader. A node that is in maintenance, is being drained or has a full disk hands over all its
//! partitions, to any replica that can take over. A node that is not fit to lead hands over to those that are.
//!
//! ```text
//! check all led partitions ─▶ waiting ─▶ in progress ─▶ transferred
//!                                ▲            │ no successor could take over
//!                                └── delay ◀──┘
//! ```
//!
//! Invariant: up to [`AT_ONCE`] transfers run concurrently, at most one per partition, so a slow transfer does not hold
//! up the others.
//!
//! The transfers have a task of their own, because a successor may take seconds to catch up, or never catch up. Only
//! in-sync replicas become successors. If one of them fails to take over, the next one is tried.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use highwater_consensus::{Fitness, MemberStatus, RaftGroup, Scope};
use highwater_controller::{MetadataImage, NodeMode};
use highwater_types::{NodeId, PartitionId};
use tokio::time::{Instant, sleep_until};

use super::changed_topics::ChangedTopics;
use super::{PAUSE_FACTOR, SETTLE};
use crate::cluster::Cluster;
use crate::leaders::Leaders;
use crate::replicas::LocalReplicas;

/// Maximum number of concurrent transfers.
const AT_ONCE: usize = 16;
/// Minimum interval between checks. Each transfer changes the status of a Raft group, which would otherwise
/// trigger another check immediately.
const LOOK_INTERVAL_MIN: Duration = Duration::from_millis(100);
/// Check interval while leadership transfers are needed. Polling is necessary, because a successor may first
/// have to catch up, and no event signals that it has.
const LOOK_AGAIN: Duration = Duration::from_millis(500);
/// Check interval while no leadership transfers are needed. Polling is still necessary, because no event
/// signals that a node has become reachable again.
const LOOK_ANYWAY: Duration = Duration::from_secs(5);
/// Delay before a failed transfer is retried.
const RETRY_AFTER: Duration = Duration::from_secs(2);

/// Transfers the leadership of partitions that another node should lead.
pub(super) struct LeaderBalancer {
    cluster: Arc<Cluster>,
    leaders: Arc<Leaders>,
    replicas: Arc<LocalReplicas>,
    /// Partitions whose leadership needs to be transferred.
    waiting: VecDeque<PartitionId>,
    /// Partitions whose leadership is being transferred.
    in_progress: BTreeSet<PartitionId>,
    /// Maps each partition whose transfer failed to the time of the next attempt.
    retry_at: BTreeMap<PartitionId, Instant>,
}

impl LeaderBalancer {
    pub(super) fn new(cluster: Arc<Cluster>, leaders: Arc<Leaders>, replicas: Arc<LocalReplicas>) -> Self {
        Self {
            cluster,
            leaders,
            replicas,
            waiting: VecDeque::new(),
            in_progress: BTreeSet::new(),
            retry_at: BTreeMap::new(),
        }
    }

    /// Balances the leaders until this future is dropped. A transfer that is in progress at that time may or
    /// may not complete, but its partition never gets a second leader.
    pub(super) async fn run(mut self) {
        let mut changes = ChangedTopics::new(&self.cluster, self.replicas.host());
        let mut disks = self.leaders.watch_disks();
        let mut working = FuturesUnordered::new();
        let mut look_at = Instant::now();
        let mut look_at_all = look_at;
        let mut rests_until = look_at + LOOK_INTERVAL_MIN;
        loop {
            while working.len() < AT_ONCE
                && let Some(partition) = self.waiting.pop_front()
            {
                working.extend(self.begin(partition));
            }
            let changed = tokio::select! {
                Some((partition, is_done)) = working.next() => {
                    self.end(partition, is_done);
                    continue;
                }
                () = sleep_until(look_at) => {
                    let looked_at = Instant::now();
                    let scope = changes.take();
                    if looked_at >= look_at_all || scope == Scope::All || !self.misplaced(&scope).is_empty() {
                        look_at_all = looked_at + self.look();
                    }
                    look_at = look_at_all;
                    rests_until = looked_at + (looked_at.elapsed() * PAUSE_FACTOR).clamp(LOOK_INTERVAL_MIN, LOOK_AGAIN);
                    continue;
                }
                changed = changes.changed() => changed,
                changed = disks.changed() => {
                    look_at_all = Instant::now();
                    changed
                }
            };
            if changed.is_err() {
                return;
            }
            look_at = look_at.min((Instant::now() + SETTLE).max(rests_until));
        }
    }

    /// Finds the partitions whose leadership needs to be transferred. Returns the time until the next check.
    fn look(&mut self) -> Duration {
        let now = Instant::now();
        self.retry_at.retain(|_, until| *until > now);
        let mut waiting = self.misplaced(&Scope::All);
        let next = if waiting.is_empty() { LOOK_ANYWAY } else { LOOK_AGAIN };
        waiting.retain(|partition| {
            !self.in_progress.contains(partition) && !self.retry_at.contains_key(partition)
        });
        self.waiting = waiting;
        next
    }

    /// Returns the partitions that this node leads although another one should.
    fn misplaced(&self, scope: &Scope) -> VecDeque<PartitionId> {
        let (image, mut misplaced) = (self.cluster.image(), VecDeque::new());
        self.replicas.for_each_group(scope, |partition, group| {
            if group.status().is_serving && !self.successors(&image, partition, group).is_empty() {
                misplaced.push_back(partition);
            }
        });
        misplaced
    }

    /// Starts a transfer if it is still needed and a successor is in sync.
    fn begin(
        &mut self,
        partition: PartitionId,
    ) -> Option<impl Future<Output = (PartitionId, bool)> + Send + use<>> {
        let group = self.replicas.group(partition)?;
        let successors = self.successors(&self.cluster.image(), partition, &group);
        let standing = group.member_statuses()?;
        let is_in_sync = |node: &NodeId| standing.get(node).is_some_and(MemberStatus::is_in_sync);
        let successors: Vec<NodeId> = successors.into_iter().filter(is_in_sync).collect();
        if successors.is_empty() {
            return None;
        }
        let is_new = self.in_progress.insert(partition);
        assert!(is_new, "the leadership of {partition} is transferred twice at once");
        assert!(self.in_progress.len() <= AT_ONCE, "{} transfers run at once", self.in_progress.len());
        Some(async move { (partition, hand_over(partition, &group, &successors).await) })
    }

    fn end(&mut self, partition: PartitionId, is_done: bool) {
        self.in_progress.remove(&partition);
        if !is_done {
            self.retry_at.insert(partition, Instant::now() + RETRY_AFTER);
        }
    }

    /// Returns the reachable nodes that can take over a partition's leadership from this node, in order of
    /// preference.
    fn successors(&self, image: &MetadataImage, partition: PartitionId, group: &RaftGroup) -> Vec<NodeId> {
        let own = self.cluster.node();
        let serves = |node: NodeId| {
            image.node(node).is_some_and(|record| record.mode == NodeMode::Serving)
                && !self.leaders.has_full_disk(node)
        };
        let Some(record) = image.partition(partition) else { return Vec::new() };
        // If this node can remain the leader, hand over only to the preferred leader. Otherwise, hand over to
        // any replica.
        let may_stay = serves(own) && record.replicas.contains(&own);
        let host = self.replicas.host();
        let fitness = if may_stay { host.fitness(own) } else { Fitness::Unfit };
        let count = if fitness == Fitness::Fit { 1 } else { record.replicas.len() };
        let others = record.replicas.iter().copied().take(count).filter(|node| *node != own);
        others
            .filter(|node| {
                serves(*node) && self.cluster.is_reachable(*node) && host.fitness(*node).may_succeed(fitness)
            })
            .filter(|_| !may_stay || !group.is_election_costly())
            .collect()
    }
}

/// Transfers the leadership of a partition to the first successor that can take over. Returns true if a
/// successor took over.
async fn hand_over(partition: PartitionId, group: &RaftGroup, successors: &[NodeId]) -> bool {
    for successor in successors {
        match group.transfer_leader(*successor).await {
            Ok(()) => {
                tracing::debug!(%partition, %successor, "handed over the leadership");
                return true;
            }
            Err(error) => {
                tracing::debug!(%partition, %successor, %error, "the leadership was not handed over");
            }
        }
        if !group.status().is_leader {
            return false;
        }
    }
    false
}
