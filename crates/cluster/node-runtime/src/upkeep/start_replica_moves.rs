//! Changes the members of a Raft group to match the replicas assigned in the metadata, one safe step at a time.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use highwater_consensus::{DesiredMembers, Member, RaftGroup, ReconcileOutcome};
use highwater_controller::{MetadataCommand, MetadataImage, PartitionPhase, TopicRecord};
use highwater_types::{Gather as _, NodeId, PartitionId, Term};
use tokio::time::timeout;

use super::supervise_partitions::PartitionSupervisor;
use crate::cluster::Cluster;

/// Maximum number of Raft groups whose members are changed concurrently.
const STEPS_AT_ONCE: usize = 32;
/// Check interval for a Raft group that is not settled yet.
pub(super) const LOOK_AGAIN: Duration = Duration::from_millis(200);
/// Check interval while no work remains.
const LOOK_ANYWAY: Duration = Duration::from_secs(5);
/// Timeout for one membership change. If it expires, the group is checked again.
const STEP_DEADLINE: Duration = Duration::from_secs(10);

/// Progress of a Raft group toward the state described by the metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Progress {
    /// No work remains.
    Settled,
    /// Another check is needed soon.
    Unsettled,
}

impl Progress {
    /// Returns the time until the next check.
    pub(super) fn pause(self) -> Duration {
        if self == Self::Settled { LOOK_ANYWAY } else { LOOK_AGAIN }
    }
}

/// A partition that this node leads and can serve: its id, Raft group and term.
pub(super) type Led = (PartitionId, RaftGroup, Term);
/// Result of a step: the partition, what the step was based on, and the progress.
pub(super) type Stepped = (PartitionId, Basis, Progress);

/// Everything that decides the next step for a partition. While none of it changes, a settled partition needs no step, however
/// much the rest of the metadata changes.
pub(super) struct Basis {
    topic: Option<Arc<TopicRecord>>,
    members: Vec<Member>,
    term: Term,
}

impl Basis {
    fn new(image: &MetadataImage, id: PartitionId, term: Term) -> Self {
        Self { topic: image.topic(id.topic).cloned(), members: members(image, id).collect(), term }
    }

    /// Returns whether nothing has changed.
    pub(super) fn holds(&self, image: &MetadataImage, id: PartitionId, term: Term) -> bool {
        let is_same_topic =
            self.topic.as_ref().zip(image.topic(id.topic)).is_some_and(|(a, b)| Arc::ptr_eq(a, b));
        is_same_topic && self.term == term && members(image, id).eq(self.members.iter().copied())
    }
}

impl PartitionSupervisor {
    /// For each Raft group in `open`, takes the next step toward the members assigned in the metadata.
    pub(super) async fn take_steps(&self, image: &MetadataImage, open: Vec<Led>) -> Vec<Stepped> {
        stream::iter(open)
            .map(|(id, group, term)| async move {
                (id, Basis::new(image, id, term), self.step(image, id, &group).await)
            })
            .buffer_unordered(STEPS_AT_ONCE)
            .collect()
            .await
    }

    /// Returns whether a majority of the nodes can store records.
    fn has_space<'a>(&self, nodes: impl ExactSizeIterator<Item = &'a NodeId>) -> bool {
        let count = nodes.len();
        nodes.filter(|node| !self.leaders.has_full_disk(**node)).count() * 2 > count
    }

    /// Takes the next step toward the replicas that the metadata assigns to a partition. Once the partition has
    /// these replicas, reports to the metadata group that the reassignment is complete.
    async fn step(&self, image: &MetadataImage, id: PartitionId, group: &RaftGroup) -> Progress {
        let Some(record) = image.partition(id) else { return Progress::Settled };
        if record.phase == PartitionPhase::Creating {
            return Progress::Unsettled;
        }
        let desired = DesiredMembers { voters: members(image, id).gather(), learners: BTreeSet::new() };
        // A replica on a full disk is in sync until the next record comes.
        let loses_space = !self.has_space(record.replicas.iter())
            && self.has_space(group.status().all_voters().iter())
            && !highwater_types::mutant!(PlanIgnoresSync);
        if loses_space || change_members(&self.cluster, group, &desired).await == Progress::Unsettled {
            return Progress::Unsettled;
        }
        let Some(moved) = &record.reassignment else { return Progress::Settled };
        let (replicas, since) = (Arc::clone(&record.replicas), moved.since);
        let done = MetadataCommand::ReassignmentDone { partition: id, replicas: replicas.to_vec(), since };
        match self.cluster.propose(&done).await {
            Ok(_) => tracing::info!(partition = %id, ?replicas, "the partition's reassignment is complete"),
            Err(error) => {
                tracing::warn!(partition = %id, %error, "the completed reassignment could not be recorded and will be tried again")
            }
        }
        Progress::Unsettled
    }
}

/// Takes the next step from the group's current members toward `desired`. Does nothing unless a majority of the
/// desired voters is reachable. Otherwise, the group would lose its quorum, and the change could neither
/// complete nor be undone.
pub(super) async fn change_members(cluster: &Cluster, group: &RaftGroup, desired: &DesiredMembers) -> Progress {
    let reachable = desired.voters.iter().filter(|voter| cluster.is_reachable(voter.node)).count();
    if reachable * 2 <= desired.voters.len() {
        tracing::debug!(group = %group.id(), reachable, "the group's members stay: too few of the new voters are reachable");
        return Progress::Unsettled;
    }
    match timeout(STEP_DEADLINE + 2 * group.extra_time(), group.reconcile(desired)).await {
        Ok(Ok(ReconcileOutcome::Done)) => Progress::Settled,
        Ok(Ok(ReconcileOutcome::Stepped)) => Progress::Unsettled,
        Ok(Ok(ReconcileOutcome::CatchingUp(lacking))) => {
            tracing::debug!(group = %group.id(), ?lacking, "the change of the group's members waits until new replicas have caught up");
            Progress::Unsettled
        }
        Ok(Err(error)) => {
            tracing::debug!(group = %group.id(), %error, "the group's members could not be changed yet");
            Progress::Unsettled
        }
        Err(_) => {
            tracing::warn!(group = %group.id(), "changing the group's members takes long");
            Progress::Unsettled
        }
    }
}

/// Returns the Raft members that the metadata assigns to a partition.
fn members(image: &MetadataImage, id: PartitionId) -> impl Iterator<Item = Member> {
    let replicas = image.partition(id).into_iter().flat_map(|record| record.replicas.iter());
    replicas.filter_map(|node| member(image, *node))
}

/// Returns the Raft member for a registered node.
pub(super) fn member(image: &MetadataImage, node: NodeId) -> Option<Member> {
    image.node(node).map(|record| Member { node, incarnation: record.incarnation })
}
