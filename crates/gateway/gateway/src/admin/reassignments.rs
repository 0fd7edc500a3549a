//! Plans, starts, lists and cancels the moves of replicas.

use super::nodes::{ids, stuck};
use crate::convert::node_report::{count, replica};
use highwater_broker::{
    BrokerError, PartitionRef, PlannedMove, PlannedReassignment, ReassignmentGoal, ReassignmentPlan,
    ReassignmentProgress, TopicRef,
};
use highwater_proto::v1;
use highwater_types::NodeId;
use highwater_types::limits::PROBLEMS_PER_ANSWER_MAX;

use super::{AdminCall, Call, Reply};
use crate::{convert, to};

impl AdminCall for v1::PlanReassignmentRequest {
    type Right = to::DescribeCluster;

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        call.catch_up(self.min_metadata_version).await?;
        call.broker().admin().plan_reassignment(goal(self)?).await.map(planned)
    }
}

impl AdminCall for v1::ApplyReassignmentRequest {
    type Right = to::AlterCluster;

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        let metadata_version =
            call.broker().admin().apply_reassignment(plan(self.plan)?, self.validate_only).await?;
        Ok(v1::ApplyReassignmentResponse { metadata_version })
    }
}

impl AdminCall for v1::ListReassignmentsRequest {
    type Right = to::DescribeCluster;

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        call.catch_up(self.min_metadata_version).await?;
        let (moving, metadata_version) = call.broker().admin().list_reassignments().await;
        Ok(v1::ListReassignmentsResponse {
            reassignments: moving.into_iter().map(reassignment).collect(),
            metadata_version,
        })
    }
}

impl AdminCall for v1::CancelReassignmentsRequest {
    type Right = to::AlterCluster;

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        let (metadata_version, turned) = call.broker().admin().cancel_reassignments(selection(self)?).await?;
        Ok(v1::CancelReassignmentsResponse {
            metadata_version,
            cancelled: turned.into_iter().map(selected).collect(),
        })
    }
}

impl AdminCall for v1::UnpinPartitionsRequest {
    type Right = to::AlterCluster;

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        let topic = Some(self.topic).filter(|name| !name.is_empty()).map(TopicRef::named);
        let (metadata_version, partitions) = call.broker().admin().unpin(topic).await?;
        Ok(v1::UnpinPartitionsResponse { metadata_version, partitions: count(partitions) })
    }
}

/// Converts the goal of a reassignment.
fn goal(request: v1::PlanReassignmentRequest) -> Result<ReassignmentGoal, BrokerError> {
    use v1::plan_reassignment_request::Goal;
    match request.goal {
        None => Err(BrokerError::invalid_request(
            "the request has no goal; it must have balance, drain, replication or assignment",
        )),
        Some(Goal::Balance(_)) => Ok(ReassignmentGoal::Balance),
        Some(Goal::Drain(drain)) => Ok(ReassignmentGoal::Drain(NodeId(drain.node_id))),
        Some(Goal::Replication(wanted)) => {
            let topic = convert::topic_ref(wanted.topic, &wanted.topic_id)?;
            Ok(ReassignmentGoal::Replicate(topic, wanted.replication_factor))
        }
        Some(Goal::Assignment(assignment)) => {
            convert::check_partition_count(assignment.partitions.len())?;
            let wanted = assignment.partitions.into_iter().map(|wanted| {
                let partition = convert::partition_ref(wanted.topic, &wanted.topic_id, wanted.partition)?;
                Ok((partition, nodes(&wanted.replica_node_ids)))
            });
            wanted.collect::<Result<_, BrokerError>>().map(ReassignmentGoal::Assign)
        }
    }
}

/// Builds the response to `PlanReassignment`.
fn planned(planned: PlannedReassignment) -> v1::PlanReassignmentResponse {
    let (mut replicas_moved, mut leaders_moved, mut bytes_moved) = (0, 0, 0_u64);
    for one in &planned.plan.moves {
        let joining = one.replicas.iter().filter(|node| !one.replicas_before.contains(node)).count();
        replicas_moved += joining;
        leaders_moved += usize::from(one.replicas.first() != one.replicas_before.first());
        let copies = u64::try_from(joining).unwrap_or(u64::MAX);
        bytes_moved = bytes_moved.saturating_add(one.size_bytes.saturating_mul(copies));
    }
    v1::PlanReassignmentResponse {
        plan: Some(plan_message(planned.plan)),
        stuck: planned.stuck.into_iter().take(PROBLEMS_PER_ANSWER_MAX).map(stuck).collect(),
        replicas_moved: count(replicas_moved),
        leaders_moved: count(leaders_moved),
        bytes_moved,
        metadata_version: planned.metadata_version,
        more: count(planned.more),
    }
}

fn plan_message(plan: ReassignmentPlan) -> v1::ReassignmentPlan {
    let moves = plan.moves.into_iter().map(|one| v1::PartitionMove {
        topic_id: one.partition.topic.id.map(|id| id.to_string()).unwrap_or_default(),
        topic: one.partition.topic.name,
        partition: one.partition.index.0,
        replica_node_ids: ids(one.replicas),
        previous_node_ids: ids(one.replicas_before),
        size_bytes: one.size_bytes,
    });
    let factors = plan.replication_factors.into_iter();
    v1::ReassignmentPlan {
        moves: moves.collect(),
        replication_factors: factors.map(|(topic, factor)| (topic.to_string(), factor)).collect(),
    }
}

/// Converts a reassignment plan from a request.
fn plan(plan: Option<v1::ReassignmentPlan>) -> Result<ReassignmentPlan, BrokerError> {
    let plan = plan.ok_or_else(|| BrokerError::invalid_request("the plan is missing"))?;
    let moves = plan.moves.into_iter().map(|one| {
        Ok(PlannedMove {
            partition: convert::partition_ref(one.topic, &one.topic_id, one.partition)?,
            replicas: nodes(&one.replica_node_ids),
            replicas_before: nodes(&one.previous_node_ids),
            size_bytes: one.size_bytes,
        })
    });
    let factors = plan.replication_factors.into_iter();
    let factors = factors.map(|(topic, factor)| Ok((convert::topic_id(&topic)?, factor)));
    Ok(ReassignmentPlan {
        moves: moves.collect::<Result<_, BrokerError>>()?,
        replication_factors: factors.collect::<Result<_, BrokerError>>()?,
    })
}

/// Converts the progress of a replica move.
pub(super) fn reassignment(moving: ReassignmentProgress) -> v1::Reassignment {
    v1::Reassignment {
        topic: moving.topic,
        topic_id: moving.id.topic.to_string(),
        partition: moving.id.index.0,
        replica_node_ids: ids(moving.replicas),
        previous_node_ids: ids(moving.before),
        leaving_node_ids: ids(moving.leaving),
        started_at_ms: moving.started_at.0,
        leader_node_id: moving.leader.map(|node| node.0),
        replicas: moving.states.iter().map(replica).collect(),
        size_bytes: moving.size_bytes,
        waits_for: moving.waits_for,
    }
}

/// Returns the partitions selected by a `CancelReassignments` request, or `None` if the request cancels all
/// reassignments.
fn selection(request: v1::CancelReassignmentsRequest) -> Result<Option<Vec<PartitionRef>>, BrokerError> {
    if request.all {
        return if request.partitions.is_empty() {
            Ok(None)
        } else {
            Err(BrokerError::invalid_request(
                "the request sets both \"partitions\" and \"all\"; set only one of them",
            ))
        };
    }
    convert::check_partition_count(request.partitions.len())?;
    let named = request.partitions.into_iter();
    named
        .map(|one| convert::partition_ref(one.topic, &one.topic_id, one.partition))
        .collect::<Result<_, _>>()
        .map(Some)
}

/// Converts a partition whose move was cancelled.
fn selected(partition: PartitionRef) -> v1::PartitionSelection {
    v1::PartitionSelection {
        topic_id: convert::id_text(partition.topic.id),
        topic: partition.topic.name,
        partition: partition.index.0,
    }
}

fn nodes(ids: &[u64]) -> Vec<NodeId> {
    ids.iter().copied().map(NodeId).collect()
}
