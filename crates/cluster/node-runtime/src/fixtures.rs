//! Test fixtures: the metadata of a small cluster.

use std::collections::BTreeMap;

use highwater_controller::{FeatureLevel, MetadataCommand, MetadataState, NodeRegistration};
use highwater_types::{ClusterId, Incarnation, NodeId, PartitionId, PartitionIndex, TimestampMs, TopicId};
use uuid::Uuid;

const TOPIC: TopicId = TopicId(Uuid::from_u128(7));
const AT: TimestampMs = TimestampMs(1);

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
        is_default_factor: false,
        at: AT,
    };
    state.apply(&create).result.expect("created");
    state
}

/// Returns the id of a partition of `orders`.
pub(crate) fn id(index: u32) -> PartitionId {
    PartitionId { topic: TOPIC, index: PartitionIndex(index) }
}
