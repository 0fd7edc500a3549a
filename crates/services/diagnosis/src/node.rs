//! A node, with its mode, health and data.

use std::collections::BTreeMap;

use highwater_proto::v1;
use serde::{Deserialize, Serialize};

use crate::findings::{Finding, fault_finding};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeMode {
    Active,
    /// The node transfers all leadership to other nodes before a restart.
    Maintenance,
    /// The node's replicas are moved to other nodes before its removal.
    Draining,
    /// A mode that this program does not recognize, reported by nodes running a newer version.
    Unknown,
}

/// Role of a node in the metadata Raft group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MetadataRole {
    Voter,
    Learner,
    /// The node is not a member of the group yet.
    Missing,
    /// The role is unknown, because the group has no leader.
    Unknown,
}

/// A node in the cluster. If it did not respond, the fields that only the node itself can report are `None`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeView {
    pub node_id: u64,
    pub is_reachable: bool,
    pub mode: NodeMode,
    /// Time at which the mode was set, in milliseconds since 1970. `None` if the mode has never changed.
    pub mode_since_ms: Option<i64>,
    pub metadata_role: MetadataRole,
    pub leaders: Option<u32>,
    pub replicas: u32,
    pub preferred_leaders: u32,
    /// Number of partitions that have no other replica.
    pub only_replicas: u32,
    /// Whether the node is dead or its disk is full, and the cluster no longer relies on it.
    pub is_vacated: bool,
    /// Number of replicas that are out of service because their data is corrupt.
    pub quarantined: Option<u32>,
    /// Why the node is read-only. `None` if the node accepts writes.
    pub read_only_reason: Option<String>,
    /// Remaining validity of the node's certificate. `None` for a node without a certificate.
    pub certificate_valid_for_ms: Option<u64>,
    /// Number of connections without TLS. `None` if the node has no certificate.
    pub plain_connections: Option<u32>,
    /// Some of the users as whom different subjects have logged in, each with some of those.
    #[serde(default)]
    pub shared_users: BTreeMap<String, Vec<String>>,
    pub disk_total_bytes: Option<u64>,
    pub disk_free_bytes: Option<u64>,
    /// Disk space used by the node's journal and segments.
    pub data_bytes: Option<u64>,
    /// Disk space used by damaged data that the node has given up.
    pub set_aside_bytes: Option<u64>,
    pub server_version: Option<String>,
    pub uptime_ms: Option<u64>,
    pub metadata_version: Option<u64>,
    /// Time since the node that answered the request last heard from this node.
    pub last_seen_ms: Option<u64>,
    pub error: Option<String>,
    pub rack: Option<String>,
    pub address: String,
    pub peer_address: String,
    pub kafka_address: Option<String>,
    /// Address for clients outside the node's network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external_address: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kafka_external_address: Option<String>,
    pub incarnation: String,
    pub feature_level_supported: u32,
    /// Newest level of its program. A higher one than the above means that the node holds the level back.
    #[serde(default)]
    pub feature_level_newest: Option<u32>,
    /// What only half works on the node. These are also among the cluster's problems.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub faults: Vec<Finding>,
}

impl From<v1::NodeMode> for NodeMode {
    fn from(mode: v1::NodeMode) -> Self {
        match mode {
            v1::NodeMode::Active => Self::Active,
            v1::NodeMode::Maintenance => Self::Maintenance,
            v1::NodeMode::Draining => Self::Draining,
            v1::NodeMode::Unspecified => Self::Unknown,
        }
    }
}

impl From<v1::MetadataRole> for MetadataRole {
    fn from(role: v1::MetadataRole) -> Self {
        match role {
            v1::MetadataRole::Voter => Self::Voter,
            v1::MetadataRole::Learner => Self::Learner,
            v1::MetadataRole::Missing => Self::Missing,
            v1::MetadataRole::Unspecified => Self::Unknown,
        }
    }
}

impl From<v1::NodeStatus> for NodeView {
    fn from(node: v1::NodeStatus) -> Self {
        let report = node.report.as_ref();
        let non_empty = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
        Self {
            node_id: node.node_id,
            is_reachable: report.is_some(),
            mode: node.mode().into(),
            mode_since_ms: node.mode_since_ms,
            metadata_role: node.metadata_role().into(),
            leaders: report.map(|report| report.leaders),
            replicas: node.replicas,
            preferred_leaders: node.preferred_leaders,
            only_replicas: node.only_replicas,
            is_vacated: node.is_vacated,
            quarantined: report.map(|report| report.quarantined),
            read_only_reason: report.and_then(|report| non_empty(&report.read_only_reason)),
            certificate_valid_for_ms: report.and_then(|report| report.certificate_valid_for_ms),
            plain_connections: report
                .filter(|report| report.certificate_valid_for_ms.is_some())
                .map(|report| report.plain_connections),
            shared_users: report
                .iter()
                .flat_map(|report| &report.shared_users)
                .map(|shared| (shared.user.clone(), shared.subjects.clone()))
                .collect(),
            disk_total_bytes: report.map(|report| report.disk_total_bytes),
            disk_free_bytes: report.map(|report| report.disk_free_bytes),
            data_bytes: report.map(|report| report.data_bytes),
            set_aside_bytes: report.map(|report| report.set_aside_bytes),
            server_version: report.and_then(|report| non_empty(&report.server_version)),
            uptime_ms: report.map(|report| report.uptime_ms),
            metadata_version: report.map(|report| report.metadata_version),
            last_seen_ms: node.last_seen_ms,
            error: node.error.as_ref().map(|error| error.message.clone()),
            rack: non_empty(&node.rack),
            address: node.address.clone(),
            peer_address: node.peer_address.clone(),
            kafka_address: non_empty(&node.kafka_address),
            external_address: non_empty(&node.external_address),
            kafka_external_address: non_empty(&node.kafka_external_address),
            incarnation: node.incarnation.clone(),
            feature_level_supported: node.feature_level_supported,
            feature_level_newest: report.map(|report| report.feature_level_newest).filter(|level| *level > 0),
            faults: report
                .iter()
                .flat_map(|report| &report.faults)
                .map(|fault| fault_finding(node.node_id, fault))
                .collect(),
        }
    }
}

impl NodeView {
    /// Returns the level of the node's program if `cluster.feature_level_max` holds the node below it.
    pub fn feature_level_held_below(&self) -> Option<u32> {
        self.feature_level_newest.filter(|newest| *newest > self.feature_level_supported)
    }

    pub fn disk_free_percent(&self) -> Option<u64> {
        let free = self.disk_free_bytes?;
        let total = self.disk_total_bytes.filter(|total| *total > 0)?;
        u64::try_from(u128::from(free) * 100 / u128::from(total)).ok()
    }
}
