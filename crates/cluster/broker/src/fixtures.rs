//! Test fixtures: the metadata of a small cluster.

use std::collections::BTreeMap;

use highwater_controller::{FeatureLevel, MetadataCommand, MetadataImage, MetadataState, NodeRegistration};
use highwater_types::{ClusterId, Incarnation, NodeId, PartitionId, PartitionIndex, TimestampMs, TopicId};
use uuid::Uuid;

use crate::node_report::{ReplicaRole, ReplicaState};

const TOPIC: TopicId = TopicId(Uuid::from_u128(7));
const AT: TimestampMs = TimestampMs(1);

pub(crate) fn image() -> MetadataImage {
    metadata().image().clone()
}

/// Returns the metadata of a three-node cluster with a topic `orders`. The topic has two partitions, with
/// replicas on all nodes.
pub(crate) fn metadata() -> MetadataState {
    let mut state = MetadataState::default();
    let cluster = ClusterId(Uuid::from_u128(1));
    let born = MetadataCommand::ClusterBorn { cluster, feature_level: FeatureLevel::NEWEST, at: AT };
    state.apply(&born).result.expect("born");
    for id in (1..=3).map(NodeId) {
        let node = NodeRegistration {
            id,
            incarnation: Incarnation(id.0),
            addresses: BTreeMap::new(),
            rack: None,
            feature_level_newest: FeatureLevel::NEWEST,
            registered_at: AT,
        };
        state.apply(&MetadataCommand::RegisterNode { cluster, node }).result.expect("known");
    }
    let create = MetadataCommand::CreateTopic {
        topic: TOPIC,
        name: "orders".to_owned(),
        placement: vec![vec![NodeId(1), NodeId(2), NodeId(3)]; 2],
        overrides: BTreeMap::new(),
        internal: false,
        at: AT,
    };
    state.apply(&create).result.expect("created");
    state
}

/// Returns the id of a partition of `orders`.
pub(crate) fn id(index: u32) -> PartitionId {
    PartitionId { topic: TOPIC, index: PartitionIndex(index) }
}

/// Returns the state of a voter. Node 1 is the leader.
pub(crate) fn state(node: u64, is_in_sync: bool) -> ReplicaState {
    ReplicaState {
        node: NodeId(node),
        role: Some(ReplicaRole::Voter),
        is_leader: node == 1,
        is_in_sync,
        is_reachable: true,
        lag_entries: Some(if is_in_sync { 0 } else { 5000 }),
        lag_bytes: Some(0),
        high_watermark: None,
        last_seen: None,
        quarantine: None,
        quarantined_ranges: Vec::new(),
        is_leaving: false,
    }
}
