//! Performs the duties of the metadata leader: raises the feature level, drains nodes, deletes abandoned
//! queues, and maintains the voters of the metadata group. If this node is in maintenance, is draining, has a
//! full disk or is not fit to lead, hands over the leadership of the group.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_consensus::{DesiredMembers, Fitness, Member, MemberStatus};
use highwater_controller::{FeatureLevel, MetadataImage};
use highwater_types::{Gather as _, NodeId};
use tokio::time::sleep;

use super::raise_feature_level::{raise_feature_level, raise_old_cluster};
use super::start_replica_moves::{Progress, change_members, member};
use super::{ExclusiveQueues, NodeDrain};
use crate::cluster::{Cluster, may_lead};
use crate::leaders::Leaders;

/// Supervises the metadata group. Does nothing while another node leads it.
pub(super) struct MetadataSupervisor {
    cluster: Arc<Cluster>,
    leaders: Arc<Leaders>,
    drain: NodeDrain,
    exclusive_queues: ExclusiveQueues,
}

impl MetadataSupervisor {
    pub(super) fn new(
        cluster: Arc<Cluster>,
        leaders: Arc<Leaders>,
        drain: NodeDrain,
        exclusive_queues: ExclusiveQueues,
    ) -> Self {
        Self { cluster, leaders, drain, exclusive_queues }
    }

    /// Checks the metadata group after every change and at regular intervals, which are shorter while work
    /// remains.
    pub(super) async fn run(mut self) {
        let mut images = self.cluster.watch();
        let mut status = self.cluster.metadata_group().watch();
        loop {
            images.borrow_and_update();
            status.borrow_and_update();
            let pause = self.look().await.pause();
            tokio::select! {
                changed = images.changed() => if changed.is_err() { return },
                changed = status.changed() => if changed.is_err() { return },
                () = sleep(pause) => {}
            }
        }
    }

    async fn look(&mut self) -> Progress {
        let cluster = Arc::clone(&self.cluster);
        let group = cluster.metadata_group();
        let status = group.status();
        if !status.is_serving {
            self.exclusive_queues.forget_outages();
            return Progress::Settled;
        }
        let image = cluster.image();
        if !image.has_level(FeatureLevel::OLDEST_SERVED) {
            if let Err(error) = raise_old_cluster(&cluster, &image).await {
                tracing::warn!(%error, "the feature level could not be raised; trying again");
            }
            return Progress::Unsettled;
        }
        raise_feature_level(&cluster, &image).await;
        self.exclusive_queues.delete_abandoned(&image).await;
        let current: BTreeSet<NodeId> = status.all_voters();
        let is_handing_over = self.hand_over_leadership(&image).await;
        if !group.status().is_leader {
            return Progress::Unsettled;
        }
        let is_unsettled = self.drain.move_replicas(&cluster.image()).await || is_handing_over;
        let Some(voters) = cluster.planned_metadata_voters(&image, &current) else {
            return Progress::Settled;
        };
        let all: BTreeSet<Member> =
            image.nodes().map(|node| Member { node: node.id, incarnation: node.incarnation }).collect();
        let voters: BTreeSet<Member> = voters.into_iter().filter_map(|node| member(&image, node)).collect();
        // None of the planned voters has registered yet.
        if voters.is_empty() {
            return Progress::Unsettled;
        }
        let learners = all.difference(&voters).copied().gather();
        match change_members(&cluster, group, &DesiredMembers { voters, learners }).await {
            Progress::Settled if is_unsettled => Progress::Unsettled,
            progress => progress,
        }
    }

    /// Transfers leadership of the metadata group if this node should not have it. Returns true if a
    /// transfer is needed and another voter can take over, whether or not the transfer succeeds.
    async fn hand_over_leadership(&self, image: &MetadataImage) -> bool {
        let own = self.cluster.node();
        let may_stay =
            image.node(own).is_some_and(|node| may_lead(node.mode)) && !self.leaders.has_full_disk(own);
        let fitness = if may_stay { self.cluster.fitness(own) } else { Fitness::Unfit };
        let group = self.cluster.metadata_group();
        if fitness == Fitness::Fit || (may_stay && group.is_election_costly()) {
            return false;
        }
        let Some(standing) = group.member_statuses() else { return false };
        let mut successors = self.cluster.metadata_successors(image, own);
        successors.retain(|node| {
            !self.leaders.has_full_disk(*node)
                && self.cluster.fitness(*node).may_succeed(fitness)
                && standing.get(node).is_some_and(MemberStatus::is_in_sync)
        });
        let has_successor = !successors.is_empty();
        for successor in successors {
            match group.transfer_leader(successor).await {
                Ok(()) => {
                    tracing::info!(%successor, "handed over the leadership of the cluster's metadata");
                    break;
                }
                Err(error) => {
                    tracing::debug!(%successor, %error, "the leadership of the cluster's metadata was not handed over");
                }
            }
            if !group.status().is_leader {
                break;
            }
        }
        has_successor
    }
}
