//! Converts messages about cluster health, nodes and replica moves.

use highwater_gateway::convert::broker_error::detail;
use highwater_gateway::convert::node_report::{count, millis, replica, report};
use highwater_gateway::{
    BrokerError, ClusterStatus, NodeDescription, NodeMode, NodeStatus, PartitionProblem, PartitionRef,
    PlannedMove, PlannedReassignment, ReassignmentGoal, ReassignmentPlan, ReassignmentProgress, RemoveNode,
    ReplicaRole, StopCheck, StopProgress, StuckPartition, convert,
};
use highwater_proto::v1;
use highwater_types::limits::{PROBLEMS_PER_ANSWER_MAX, WAITS_PER_ANSWER_MAX};
use highwater_types::{Incarnation, NodeId};

/// Builds the response to `GetClusterStatus`.
pub(crate) fn cluster_status(
    status: ClusterStatus,
    backup: Option<v1::BackupStatus>,
) -> v1::GetClusterStatusResponse {
    let is_healthy = status.is_healthy();
    v1::GetClusterStatusResponse {
        cluster_id: status.cluster_id.to_string(),
        cluster_name: status.cluster_name,
        feature_level: status.feature_level,
        is_healthy,
        controller_node_id: status.controller.map(|node| node.0),
        metadata_voter_ids: status.metadata_voters.into_iter().map(|node| node.0).collect(),
        metadata_version: status.metadata_version,
        answering_node_id: status.answering_node.0,
        nodes: status.nodes.into_iter().map(node_status).collect(),
        topics: count(status.topics),
        partitions: status.partitions,
        unavailable: Some(problems(status.unavailable)),
        under_replicated: Some(problems(status.under_replicated)),
        quarantined: Some(problems(status.quarantined)),
        reassignments: count(status.reassignments),
        awaited_node_ids: ids(status.awaited),
        unmatchable_rules: status.unmatchable_rules,
        joining_node_ids: ids(status.joining),
        backup,
        balancing: Some(v1::Balancing {
            is_enabled: status.balancing.is_enabled,
            is_balanced: status.balancing.is_enabled && status.balancing.activities.is_empty(),
            pinned_partitions: count(status.balancing.pinned_partitions),
            activities: status.balancing.activities,
        }),
    }
}

fn problems(problems: Vec<PartitionProblem>) -> v1::PartitionProblems {
    let total = count(problems.len());
    let first = problems.into_iter().take(PROBLEMS_PER_ANSWER_MAX);
    let partitions = first.map(|problem| v1::PartitionProblem {
        topic: problem.topic,
        topic_id: problem.id.topic.to_string(),
        partition: problem.id.index.0,
        leader_node_id: problem.leader.map(|node| node.0),
        node_ids: ids(problem.nodes),
        reason: problem.reason,
        is_lost: problem.is_lost,
        has_survivor: problem.has_survivor,
        has_one_replica: problem.has_one_replica,
    });
    v1::PartitionProblems { count: total, partitions: partitions.collect() }
}

fn node_status(status: NodeStatus) -> v1::NodeStatus {
    let record = status.record;
    let role = match status.metadata_role {
        None => v1::MetadataRole::Unspecified,
        Some(ReplicaRole::Voter) => v1::MetadataRole::Voter,
        Some(ReplicaRole::Learner) => v1::MetadataRole::Learner,
        Some(ReplicaRole::Missing) => v1::MetadataRole::Missing,
    };
    let (told, error) = match status.report {
        Ok(told) => (Some(report(&told)), None),
        Err(error) => (None, Some(detail(error))),
    };
    v1::NodeStatus {
        node_id: record.id.0,
        incarnation: record.incarnation.to_string(),
        address: status.address,
        peer_address: status.peer_address,
        kafka_address: status.kafka_address,
        external_address: status.external_address,
        kafka_external_address: status.kafka_external_address,
        rack: record.rack.unwrap_or_default(),
        mode: node_mode(record.mode).into(),
        mode_since_ms: record.mode_since.map(|time| time.0),
        feature_level_supported: record.feature_level_newest.0,
        metadata_role: role.into(),
        replicas: status.replicas,
        preferred_leaders: status.preferred_leaders,
        is_reachable: status.is_reachable,
        last_seen_ms: status.last_seen.map(millis),
        is_vacated: status.is_vacated,
        only_replicas: count(status.only_replicas),
        report: told,
        error,
    }
}

/// Builds the response to `DescribeNode`.
pub(crate) fn node_description(described: NodeDescription) -> v1::DescribeNodeResponse {
    let progress = described.progress;
    let is_done = progress.is_done();
    v1::DescribeNodeResponse {
        node: Some(node_status(described.status)),
        progress: Some(v1::NodeProgress {
            is_done,
            leaders_left: count(progress.leaders_left),
            replicas_left: count(progress.replicas_left),
            is_metadata_leader_left: progress.is_metadata_leader_left,
            is_metadata_vote_left: progress.is_metadata_vote_left,
            leaders_awaited: count(progress.leaders_awaited),
            moves: progress.moves.into_iter().take(WAITS_PER_ANSWER_MAX).map(reassignment).collect(),
            stuck: progress.stuck.into_iter().take(WAITS_PER_ANSWER_MAX).map(stuck).collect(),
            unavailable_meanwhile: count(progress.unavailable_meanwhile),
        }),
        metadata_version: described.metadata_version,
        stop_check: Some(stop_check(described.stop_check)),
    }
}

/// Builds the response to `PrepareStop`.
pub(crate) fn stop_progress(node: NodeId, progress: StopProgress) -> v1::PrepareStopResponse {
    v1::PrepareStopResponse {
        node_id: node.0,
        stop_check: Some(stop_check(progress.check)),
        is_cluster_stopping: progress.is_cluster_stopping,
        leaders_left: count(progress.leaders_left),
    }
}

fn stop_check(checked: StopCheck) -> v1::StopCheck {
    v1::StopCheck {
        may_stop: checked == StopCheck::default(),
        partition_count: count(checked.partitions.len()),
        partitions: checked.partitions.into_iter().take(WAITS_PER_ANSWER_MAX).map(stuck).collect(),
        metadata_reason: checked.metadata.unwrap_or_default(),
    }
}

fn stuck(stuck: StuckPartition) -> v1::StuckPartition {
    v1::StuckPartition {
        topic: stuck.topic,
        topic_id: stuck.id.topic.to_string(),
        partition: stuck.id.index.0,
        reason: stuck.reason,
    }
}

fn node_mode(mode: NodeMode) -> v1::NodeMode {
    match mode {
        NodeMode::Serving => v1::NodeMode::Active,
        NodeMode::Maintenance => v1::NodeMode::Maintenance,
        NodeMode::Draining => v1::NodeMode::Draining,
    }
}

/// Converts a node mode from a request.
pub(crate) fn wanted_mode(mode: v1::NodeMode) -> Result<NodeMode, BrokerError> {
    match mode {
        v1::NodeMode::Active => Ok(NodeMode::Serving),
        v1::NodeMode::Maintenance => Ok(NodeMode::Maintenance),
        v1::NodeMode::Draining => Ok(NodeMode::Draining),
        v1::NodeMode::Unspecified => Err(BrokerError::invalid_request(
            "the mode is missing or unknown; it must be active, maintenance or draining",
        )),
    }
}

/// Converts a `RemoveNode` request.
pub(crate) fn removal(request: &v1::RemoveNodeRequest) -> Result<RemoveNode, BrokerError> {
    Ok(RemoveNode {
        node: NodeId(request.node_id),
        incarnation: incarnation(&request.incarnation)?,
        force: request.force,
    })
}

/// Parses an incarnation, which may be left out.
pub(crate) fn incarnation(text: &str) -> Result<Option<Incarnation>, BrokerError> {
    if text.is_empty() {
        return Ok(None);
    }
    let number = u64::from_str_radix(text, 16).map_err(|_| {
        let shown: String = text.chars().take(40).collect();
        BrokerError::invalid_request(format!(
            "'{shown}' is not an incarnation; it must have 16 hexadecimal digits"
        ))
    })?;
    Ok(Some(Incarnation(number)))
}

/// Converts the goal of a reassignment.
pub(crate) fn goal(request: v1::PlanReassignmentRequest) -> Result<ReassignmentGoal, BrokerError> {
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
pub(crate) fn planned(planned: PlannedReassignment) -> v1::PlanReassignmentResponse {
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
pub(crate) fn plan(plan: Option<v1::ReassignmentPlan>) -> Result<ReassignmentPlan, BrokerError> {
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
pub(crate) fn reassignment(moving: ReassignmentProgress) -> v1::Reassignment {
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
pub(crate) fn selection(
    request: v1::CancelReassignmentsRequest,
) -> Result<Option<Vec<PartitionRef>>, BrokerError> {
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
pub(crate) fn selected(partition: PartitionRef) -> v1::PartitionSelection {
    v1::PartitionSelection {
        topic_id: partition.topic.id.map(|id| id.to_string()).unwrap_or_default(),
        topic: partition.topic.name,
        partition: partition.index.0,
    }
}

fn ids(nodes: Vec<NodeId>) -> Vec<u64> {
    nodes.into_iter().map(|node| node.0).collect()
}

fn nodes(ids: &[u64]) -> Vec<NodeId> {
    ids.iter().copied().map(NodeId).collect()
}
