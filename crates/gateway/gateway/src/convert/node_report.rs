//! Converts the state of replicas and nodes to and from API messages. Where possible, clients and other nodes
//! receive the same message types.

use std::time::Duration;

use bytes::Bytes;
use highwater_broker::{
    NodeFault, NodeLocation, NodeReport, ReplicaRole, ReplicaState, SharedUser, StopPhase, TlsReport,
};
use highwater_proto::internal::v1 as internal;
use highwater_proto::v1;
use highwater_types::{Incarnation, NodeId, Offset, PartitionId, PartitionIndex, TopicId};
use uuid::Uuid;

/// Converts a duration for a message. Saturates.
pub fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Converts a count for a message. Saturates.
pub fn count(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}

/// Converts the state of a replica.
pub fn replica(state: &ReplicaState) -> v1::ReplicaDescription {
    let role = match state.role {
        None => v1::ReplicaRole::Unspecified,
        Some(ReplicaRole::Voter) => v1::ReplicaRole::Voter,
        Some(ReplicaRole::Learner) => v1::ReplicaRole::Learner,
        Some(ReplicaRole::Missing) => v1::ReplicaRole::Missing,
    };
    v1::ReplicaDescription {
        node_id: state.node.0,
        role: role.into(),
        is_leader: state.is_leader,
        is_in_sync: state.is_in_sync,
        is_reachable: state.is_reachable,
        lag_entries: state.lag_entries,
        lag_bytes: state.lag_bytes,
        high_watermark: state.high_watermark.map(|offset| offset.0),
        last_seen_ms: state.last_seen.map(millis),
        quarantine_reason: state.quarantine.clone().unwrap_or_default(),
        quarantined_ranges: state.quarantined_ranges.iter().map(|(from, below)| range(*from, *below)).collect(),
        is_leaving: state.is_leaving,
    }
}

fn range(from: Offset, below: Offset) -> v1::OffsetRange {
    v1::OffsetRange { start: from.0, end: below.0 }
}

fn replica_state(message: v1::ReplicaDescription) -> ReplicaState {
    let role = match message.role() {
        v1::ReplicaRole::Unspecified => None,
        v1::ReplicaRole::Voter => Some(ReplicaRole::Voter),
        v1::ReplicaRole::Learner => Some(ReplicaRole::Learner),
        v1::ReplicaRole::Missing => Some(ReplicaRole::Missing),
    };
    ReplicaState {
        node: NodeId(message.node_id),
        role,
        is_leader: message.is_leader,
        is_in_sync: message.is_in_sync,
        is_reachable: message.is_reachable,
        lag_entries: message.lag_entries,
        lag_bytes: message.lag_bytes,
        high_watermark: message.high_watermark.map(Offset),
        last_seen: message.last_seen_ms.map(Duration::from_millis),
        quarantine: Some(message.quarantine_reason).filter(|reason| !reason.is_empty()),
        quarantined_ranges: message
            .quarantined_ranges
            .iter()
            .map(|range| (Offset(range.start), Offset(range.end)))
            .collect(),
        is_leaving: message.is_leaving,
    }
}

/// Converts the part of a node's report that is visible to clients.
pub fn report(report: &NodeReport) -> v1::NodeReport {
    v1::NodeReport {
        server_version: report.version.clone(),
        uptime_ms: millis(report.uptime),
        metadata_version: report.metadata_version,
        disk_total_bytes: report.disk_total_bytes,
        disk_free_bytes: report.disk_free_bytes,
        data_bytes: report.data_bytes,
        set_aside_bytes: report.set_aside_bytes,
        feature_level_newest: report.feature_level_newest,
        stop_phase: match report.stop_phase {
            None => v1::StopPhase::Unspecified,
            Some(StopPhase::Waiting) => v1::StopPhase::Waiting,
            Some(StopPhase::Leaving) => v1::StopPhase::Leaving,
        }
        .into(),
        leaders: count(report.led.len()),
        replicas: report.replicas,
        quarantined: count(report.quarantined.len()),
        read_only_reason: report.read_only.clone().unwrap_or_default(),
        certificate_valid_for_ms: report.tls.map(|tls| millis(tls.certificate_valid_for)),
        plain_connections: report.tls.map_or(0, |tls| tls.plain_connections),
        shared_users: report
            .shared_users
            .iter()
            .cloned()
            .map(|SharedUser { user, subjects }| v1::SharedUser { user, subjects })
            .collect(),
        faults: report
            .faults
            .iter()
            .cloned()
            .map(|NodeFault { kind, message, next }| v1::NodeFault { kind, message, next })
            .collect(),
    }
}

/// Converts a node's full report, which is sent only to other nodes.
pub fn full_report(node: NodeId, told: &NodeReport) -> internal::ReportNodeResponse {
    let mut led: Vec<internal::LedTopic> = Vec::new();
    for (id, size) in &told.led {
        let topic_id = topic_bytes(*id);
        let is_same = led.last().is_some_and(|last| last.topic_id == topic_id);
        if !is_same {
            led.push(internal::LedTopic { topic_id, ..internal::LedTopic::default() });
        }
        if let Some(last) = led.last_mut() {
            last.partitions.push(id.index.0);
            last.sizes_bytes.push(*size);
        }
    }
    let attention = told.attention.iter().map(|(id, states)| internal::LedPartitionReport {
        topic_id: topic_bytes(*id),
        partition: id.index.0,
        replicas: states.iter().map(replica).collect(),
    });
    let quarantined = told.quarantined.iter().map(|(id, reason)| internal::QuarantinedReplica {
        topic_id: topic_bytes(*id),
        partition: id.index.0,
        reason: reason.clone(),
    });
    let failed = told.failed.iter().map(|(id, reason)| internal::QuarantinedReplica {
        topic_id: topic_bytes(*id),
        partition: id.index.0,
        reason: reason.clone(),
    });
    let empty = told.empty.chunk_by(|a, b| a.topic == b.topic).map(|topic| internal::LedTopic {
        topic_id: topic_bytes(topic[0]),
        partitions: topic.iter().map(|id| id.index.0).collect(),
        sizes_bytes: Vec::new(),
    });
    internal::ReportNodeResponse {
        empty: empty.collect(),
        node_id: node.0,
        report: Some(report(told)),
        led,
        attention: attention.collect(),
        quarantined: quarantined.collect(),
        failed: failed.collect(),
    }
}

/// Converts another node's report. Skips partitions whose kind of topic id is unknown, which means that a newer
/// version sent them.
pub fn node_report(message: internal::ReportNodeResponse) -> NodeReport {
    let told = message.report.unwrap_or_default();
    let led = message.led.into_iter().flat_map(|topic| {
        let sized = topic.partitions.into_iter().zip(topic.sizes_bytes);
        sized.filter_map(move |(index, size)| Some((partition_id(&topic.topic_id, index)?, size)))
    });
    let attention = message.attention.into_iter().filter_map(|one| {
        let states = one.replicas.into_iter().map(replica_state).collect();
        Some((partition_id(&one.topic_id, one.partition)?, states))
    });
    let quarantined = message
        .quarantined
        .into_iter()
        .filter_map(|one| Some((partition_id(&one.topic_id, one.partition)?, one.reason)));
    let failed = message
        .failed
        .into_iter()
        .filter_map(|one| Some((partition_id(&one.topic_id, one.partition)?, one.reason)));
    let empty = message
        .empty
        .iter()
        .flat_map(|topic| topic.partitions.iter().filter_map(|index| partition_id(&topic.topic_id, *index)));
    NodeReport {
        stop_phase: match told.stop_phase() {
            v1::StopPhase::Unspecified => None,
            v1::StopPhase::Waiting => Some(StopPhase::Waiting),
            v1::StopPhase::Leaving => Some(StopPhase::Leaving),
        },
        empty: empty.collect(),
        failed: failed.collect(),
        led: led.collect(),
        attention: attention.collect(),
        quarantined: quarantined.collect(),
        version: told.server_version,
        uptime: Duration::from_millis(told.uptime_ms),
        metadata_version: told.metadata_version,
        disk_total_bytes: told.disk_total_bytes,
        disk_free_bytes: told.disk_free_bytes,
        data_bytes: told.data_bytes,
        set_aside_bytes: told.set_aside_bytes,
        feature_level_newest: told.feature_level_newest,
        replicas: told.replicas,
        read_only: Some(told.read_only_reason).filter(|reason| !reason.is_empty()),
        shared_users: told
            .shared_users
            .into_iter()
            .map(|v1::SharedUser { user, subjects }| SharedUser { user, subjects })
            .collect(),
        faults: told
            .faults
            .into_iter()
            .map(|v1::NodeFault { kind, message, next }| NodeFault { kind, message, next })
            .collect(),
        tls: told.certificate_valid_for_ms.map(|valid_for| TlsReport {
            certificate_valid_for: Duration::from_millis(valid_for),
            plain_connections: told.plain_connections,
        }),
    }
}

/// Encodes the topic id of a partition for messages between nodes.
pub fn topic_bytes(id: PartitionId) -> Bytes {
    Bytes::copy_from_slice(id.topic.0.as_bytes())
}

/// Decodes a partition id from a message between nodes. Returns `None` if the topic id is invalid.
pub fn partition_id(topic: &[u8], index: u32) -> Option<PartitionId> {
    Some(PartitionId { topic: TopicId(Uuid::from_slice(topic).ok()?), index: PartitionIndex(index) })
}

/// Converts the addresses of a node to a message.
pub fn write_location(location: &NodeLocation) -> internal::NodeLocation {
    internal::NodeLocation {
        node_id: location.node.0,
        incarnation: location.incarnation.0,
        peer_address: location.peer_address.clone(),
    }
}

/// Reverses [`write_location`].
pub fn read_location(location: internal::NodeLocation) -> NodeLocation {
    NodeLocation {
        node: NodeId(location.node_id),
        incarnation: Incarnation(location.incarnation),
        peer_address: location.peer_address,
    }
}
