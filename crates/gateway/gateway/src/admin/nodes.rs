//! Describes, drains, stops, replaces and removes nodes.

use super::reassignments::reassignment;
use crate::convert::broker_error::detail;
use crate::convert::node_report::{count, millis, report};
use highwater_broker::{BrokerError, NodeMode, NodeStatus, RemoveNode, ReplicaRole, StopCheck, StuckPartition};
use highwater_proto::v1;
use highwater_types::limits::WAITS_PER_ANSWER_MAX;
use highwater_types::{Incarnation, NodeId};

use super::{AdminCall, Call, Reply};
use crate::to;

impl AdminCall for v1::DescribeNodeRequest {
    type Right = to::DescribeCluster;

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        call.catch_up(self.min_metadata_version).await?;
        let described = call.broker().admin().describe_node(NodeId(self.node_id)).await?;
        let progress = described.progress;
        let is_done = progress.is_done();
        Ok(v1::DescribeNodeResponse {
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
        })
    }
}

impl AdminCall for v1::SetNodeModeRequest {
    type Right = to::AlterCluster;

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        let metadata_version =
            call.broker().admin().set_node_mode(NodeId(self.node_id), wanted_mode(self.mode())?).await?;
        Ok(v1::SetNodeModeResponse { metadata_version })
    }
}

impl AdminCall for v1::RemoveNodeRequest {
    type Right = to::AlterCluster;

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        let removal = RemoveNode {
            node: NodeId(self.node_id),
            incarnation: incarnation(&self.incarnation)?,
            force: self.force,
        };
        Ok(v1::RemoveNodeResponse { metadata_version: call.broker().admin().remove_node(removal).await? })
    }
}

impl AdminCall for v1::PrepareStopRequest {
    type Right = to::AlterCluster;

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        let progress = call.broker().admin().prepare_stop().await;
        Ok(v1::PrepareStopResponse {
            node_id: call.broker().cluster().node().0,
            stop_check: Some(stop_check(progress.check)),
            is_cluster_stopping: progress.is_cluster_stopping,
            leaders_left: count(progress.leaders_left),
        })
    }
}

impl AdminCall for v1::AdvertiseRequest {
    type Right = to::AlterCluster;

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        let metadata_version =
            call.broker().cluster().advertise_kafka_external(self.kafka_external_address).await?;
        Ok(v1::AdvertiseResponse { metadata_version })
    }
}

impl AdminCall for v1::ReplaceNodeRequest {
    type Right = to::AlterCluster;

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        let incarnation = incarnation(&self.incarnation)?;
        let metadata_version =
            call.broker().admin().allow_replacement(NodeId(self.node_id), incarnation).await?;
        Ok(v1::ReplaceNodeResponse { metadata_version })
    }
}

pub(super) fn node_status(status: NodeStatus) -> v1::NodeStatus {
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

fn stop_check(checked: StopCheck) -> v1::StopCheck {
    v1::StopCheck {
        may_stop: checked == StopCheck::default(),
        partition_count: count(checked.partitions.len()),
        partitions: checked.partitions.into_iter().take(WAITS_PER_ANSWER_MAX).map(stuck).collect(),
        metadata_reason: checked.metadata.unwrap_or_default(),
    }
}

pub(super) fn stuck(stuck: StuckPartition) -> v1::StuckPartition {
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
fn wanted_mode(mode: v1::NodeMode) -> Result<NodeMode, BrokerError> {
    match mode {
        v1::NodeMode::Active => Ok(NodeMode::Serving),
        v1::NodeMode::Maintenance => Ok(NodeMode::Maintenance),
        v1::NodeMode::Draining => Ok(NodeMode::Draining),
        v1::NodeMode::Unspecified => Err(BrokerError::invalid_request(
            "the mode is missing or unknown; it must be active, maintenance or draining",
        )),
    }
}

/// Parses an incarnation, which may be left out.
fn incarnation(text: &str) -> Result<Option<Incarnation>, BrokerError> {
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

pub(super) fn ids(nodes: Vec<NodeId>) -> Vec<u64> {
    nodes.into_iter().map(|node| node.0).collect()
}
