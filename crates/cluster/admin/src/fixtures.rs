//! Test fixtures: the metadata of a small cluster, and the states of its replicas.

#[path = "../../node-runtime/src/fixtures.rs"]
mod small_cluster;

use highwater_controller::MetadataImage;
use highwater_node_runtime::node_report::{ReplicaRole, ReplicaState};
use highwater_types::NodeId;

pub(crate) use self::small_cluster::id;

pub(crate) fn image() -> MetadataImage {
    small_cluster::metadata().image().clone()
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
