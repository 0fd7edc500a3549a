//! Table of the known partition leaders. Each node streams the partitions that it leads to all other nodes:
//! first the full list, then updates. With each partition, it names the replicas that are not in sync. It also says
//! whether its disk is full.
//!
//! The table is kept only in memory and may be stale. A node that no longer leads a partition rejects requests
//! for it with `NOT_LEADER`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream};
use highwater_consensus::{RaftGroupStatus, Scope};
use highwater_types::{NodeId, PartitionId, Term};
use parking_lot::RwLock;
use tokio::sync::watch;

use crate::remote::{LeadersUpdate, Leadership};
use crate::replicas::LocalReplicas;

/// The partitions that a node leads.
pub(crate) type Led = Arc<BTreeMap<PartitionId, Leadership>>;

/// Known leaders of all partitions.
#[derive(Default)]
pub struct Leaders {
    /// Maps each partition led by another node to what that node has reported, and to the node.
    reported: RwLock<BTreeMap<PartitionId, (Leadership, NodeId)>>,
    /// Notified when another node begins to lead partitions.
    news: watch::Sender<()>,
    /// Partitions led by this node.
    own: watch::Sender<Led>,
    /// Nodes whose disks are full, including this one.
    full_disks: watch::Sender<BTreeSet<NodeId>>,
    is_own_disk_full: Arc<AtomicBool>,
}

impl Leaders {
    /// Returns the partition's leader in the newest reported term. Never returns this node.
    pub fn leader(&self, partition: PartitionId) -> Option<NodeId> {
        self.reported.read().get(&partition).map(|(_, node)| *node)
    }

    /// Returns the current leader of a partition, which may be this node.
    pub fn current(&self, replicas: &LocalReplicas, partition: PartitionId) -> Option<NodeId> {
        let is_own = replicas.group(partition).is_some_and(|group| group.status().is_serving);
        if is_own { Some(replicas.node()) } else { self.leader(partition) }
    }

    /// Returns the leader of a partition if it is known and is another node.
    pub fn elsewhere(&self, replicas: &LocalReplicas, id: PartitionId) -> Option<NodeId> {
        let own = replicas.node();
        // A quarantined replica no longer participates in its Raft group, so it does not know the leader.
        let status =
            replicas.group(id).map(|group| group.status()).filter(|status| status.quarantined.is_none());
        let known = status.and_then(|status| self.newest(id, &status).0);
        known.or_else(|| self.leader(id)).filter(|leader| *leader != own)
    }

    /// Returns the leader and term that a local replica knows, unless a node has reported a later term. A replica
    /// learns of no election while its disk hangs, or while the new leader cannot reach it.
    pub fn newest(&self, id: PartitionId, status: &RaftGroupStatus) -> (Option<NodeId>, Term) {
        let reported = (!status.is_serving).then(|| self.leader_with_term(id)).flatten();
        reported
            .filter(|(term, _)| *term > status.term)
            .map_or((status.leader, status.term), |(term, node)| (Some(node), term))
    }

    /// Like [`Leaders::leader`], but also returns the leader's term.
    pub fn leader_with_term(&self, partition: PartitionId) -> Option<(Term, NodeId)> {
        self.reported.read().get(&partition).map(|(leadership, node)| (leadership.term, *node))
    }

    /// Returns the replicas of a partition that were not in sync when its leader last looked.
    pub fn out_of_sync(&self, partition: PartitionId) -> Vec<NodeId> {
        let own = self.own.borrow().get(&partition).cloned();
        let reported = self.reported.read().get(&partition).map(|(leadership, _)| leadership.clone());
        let newest = own.into_iter().chain(reported).max_by_key(|leadership| leadership.term);
        newest.map(|leadership| leadership.out_of_sync).unwrap_or_default()
    }

    /// Counts the partitions that have no known leader or whose known leader is unreachable.
    pub fn count_leaderless(
        &self,
        partitions: impl Iterator<Item = PartitionId>,
        is_reachable: impl Fn(NodeId) -> bool,
    ) -> usize {
        let (own, reported) = (Arc::clone(&self.own.borrow()), self.reported.read());
        let is_led = |id: &PartitionId| {
            own.contains_key(id) || reported.get(id).is_some_and(|(_, node)| is_reachable(*node))
        };
        partitions.filter(|id| !is_led(id)).count()
    }

    /// Applies a report from another node.
    pub(crate) fn apply_report(&self, node: NodeId, update: &LeadersUpdate) {
        let mut reported = self.reported.write();
        if update.is_first {
            reported.retain(|_, (_, leader)| *leader != node);
        }
        for (partition, term) in &update.left {
            if reported.get(partition).is_some_and(|(known, leader)| (known.term, *leader) == (*term, node)) {
                reported.remove(partition);
            }
        }
        for (partition, leadership) in &update.led {
            if reported.get(partition).is_none_or(|(known, _)| known.term <= leadership.term) {
                reported.insert(*partition, (leadership.clone(), node));
            }
        }
        drop(reported);
        self.note_disk(node, update.is_disk_full);
        if !update.led.is_empty() {
            self.news.send_replace(());
        }
    }

    /// Returns whether a node's disk was full when it last said so.
    pub fn has_full_disk(&self, node: NodeId) -> bool {
        self.full_disks.borrow().contains(&node)
    }

    /// Returns the nodes whose disks were full when they last said so.
    pub fn full_disks(&self) -> BTreeSet<NodeId> {
        self.full_disks.borrow().clone()
    }

    /// Returns a receiver that is notified when a disk becomes full or has space again.
    pub(crate) fn watch_disks(&self) -> watch::Receiver<BTreeSet<NodeId>> {
        self.full_disks.subscribe()
    }

    /// Publishes whether the disk of this node, `own`, is full.
    pub(crate) fn set_own_disk(&self, own: NodeId, is_full: bool) {
        self.note_disk(own, is_full);
        self.is_own_disk_full.store(is_full, Ordering::Relaxed);
        self.own.send_modify(|_| ());
    }

    fn note_disk(&self, node: NodeId, is_full: bool) {
        self.full_disks.send_if_modified(|full| if is_full { full.insert(node) } else { full.remove(&node) });
    }

    /// Waits until a node other than `before` leads the partition. A local replica knows that sooner than the reports. Cancel-safe.
    pub async fn until_led_by_other(&self, replicas: &LocalReplicas, partition: PartitionId, before: NodeId) {
        if let Some(replica) =
            replicas.group(partition).filter(|replica| replica.status().quarantined.is_none())
        {
            // Ignore the error: the replica was removed, so the caller has to look for the leader again.
            let _ =
                replica.watch().wait_for(|status| status.leader.is_some_and(|leader| leader != before)).await;
            return;
        }
        let mut news = self.news.subscribe();
        while self.leader(partition).is_none_or(|leader| leader == before) && news.changed().await.is_ok() {}
    }

    /// Discards everything reported by a node that has left the cluster.
    pub(crate) fn forget(&self, node: NodeId) {
        self.reported.write().retain(|_, (_, leader)| *leader != node);
        self.note_disk(node, false);
    }

    /// Publishes the partitions in `scope` that this node leads.
    pub(crate) fn set_own(&self, scope: &Scope, led: BTreeMap<PartitionId, Leadership>) {
        self.own.send_if_modified(|own| {
            let changed = own.iter().filter(|(id, _)| scope.contains(id.topic)).ne(&led);
            if changed {
                let own = Arc::make_mut(own);
                own.retain(|id, _| !scope.contains(id.topic));
                own.extend(led);
            }
            changed
        });
    }

    /// Streams the partitions that this node leads: first the full list, then each change. The stream ends when
    /// this [`Leaders`] is dropped.
    pub fn watch_own(&self) -> BoxStream<'static, LeadersUpdate> {
        let own = self.own.subscribe();
        let updates = stream::unfold((own, None::<Led>), |(mut own, before)| async move {
            if before.is_some() {
                own.changed().await.ok()?;
            }
            let now = Arc::clone(&own.borrow_and_update());
            let update = difference(before.as_ref(), &now);
            Some((update, (own, Some(now))))
        });
        let is_full = Arc::clone(&self.is_own_disk_full);
        updates
            .map(move |update| LeadersUpdate { is_disk_full: is_full.load(Ordering::Relaxed), ..update })
            .boxed()
    }
}

/// Returns the changes from `before` to `now`. If `before` is `None`, returns the initial report, which lists
/// all partitions in `now`.
fn difference(before: Option<&Led>, now: &Led) -> LeadersUpdate {
    let mut known = before.into_iter().flat_map(|before| before.iter()).peekable();
    let (mut led, mut left) = (Vec::new(), Vec::new());
    for (id, leadership) in now.iter() {
        left.extend(std::iter::from_fn(|| known.next_if(|(earlier, _)| *earlier < id)));
        if known.next_if(|(same, _)| *same == id).is_none_or(|(_, known)| known != leadership) {
            led.push((*id, leadership.clone()));
        }
    }
    let left = left.into_iter().chain(known).map(|(id, leadership)| (*id, leadership.term)).collect();
    LeadersUpdate { is_first: before.is_none(), is_disk_full: false, led, left }
}

#[cfg(test)]
mod tests {
    use highwater_types::{PartitionIndex, TopicId};
    use uuid::Uuid;

    use super::*;

    fn partition(index: u32) -> PartitionId {
        PartitionId { topic: TopicId(Uuid::from_u128(7)), index: PartitionIndex(index) }
    }

    fn term(number: u64) -> Leadership {
        Leadership { term: Term(number), out_of_sync: Vec::new() }
    }

    #[tokio::test]
    async fn another_node_receives_all_led_partitions_and_then_each_change() {
        let (a, b) = (Leaders::default(), Leaders::default());
        a.set_own(&Scope::All, BTreeMap::from([(partition(0), term(1)), (partition(1), term(1))]));
        let mut updates = a.watch_own();
        b.apply_report(NodeId(1), &updates.next().await.expect("the first report has every partition"));
        assert_eq!(b.leader(partition(1)), Some(NodeId(1)));
        a.set_own(&Scope::All, BTreeMap::from([(partition(0), term(3))]));
        b.apply_report(NodeId(1), &updates.next().await.expect("the change is reported"));
        assert_eq!(b.leader(partition(0)), Some(NodeId(1)));
        assert_eq!(b.leader(partition(1)), None);
        let both = || [partition(0), partition(1)].into_iter();
        assert_eq!(b.count_leaderless(both(), |_| true), 1);
        assert_eq!(
            b.count_leaderless(both(), |node| node != NodeId(1)),
            2,
            "an unreachable node counts as no leader"
        );
    }

    #[test]
    fn a_late_report_of_an_older_term_is_ignored() {
        let leaders = Leaders::default();
        let led =
            |number| LeadersUpdate { led: vec![(partition(0), term(number))], ..LeadersUpdate::default() };
        leaders.apply_report(NodeId(2), &led(5));
        leaders.apply_report(NodeId(1), &led(4));
        assert_eq!(leaders.leader(partition(0)), Some(NodeId(2)));
        leaders.forget(NodeId(2));
        assert_eq!(leaders.leader(partition(0)), None);
    }
}
