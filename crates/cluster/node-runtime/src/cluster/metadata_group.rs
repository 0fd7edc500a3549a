//! The metadata Raft group: startup, planned voters, and possible successors of its leader.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_consensus::{ConsensusError, InitialState, RaftGroup, RaftHost};
use highwater_controller::{MetadataImage, metadata_voter_count, plan_metadata_voters};
use highwater_storage::{Durability, RaftLogOptions};
use highwater_types::{ErrorCode, Gather as _, NodeId, RaftGroupId};

use super::{Cluster, Metadata, may_lead};
use crate::error::BrokerError;

/// Maximum wait for a single-voter metadata group to elect its leader and apply its log.
const START_DEADLINE: Duration = Duration::from_secs(60);

/// Starts the metadata group. If this node is the only voter, it has applied all committed entries on return.
/// If there are other voters, the group may not have a leader yet.
///
/// # Errors
/// Returns an error if the group fails to start or its stored metadata is corrupt. A corrupt journal is not
/// an error if the last checkpoint contains the metadata. In that case, the group is quarantined and the node
/// is read-only.
pub(super) async fn start(
    host: &Arc<RaftHost>,
    metadata: &Metadata,
    is_founder: bool,
) -> Result<RaftGroup, BrokerError> {
    let failed = |reason: String| {
        let message = format!("the cluster's metadata cannot be served: {reason}");
        BrokerError::new(ErrorCode::Unavailable, message)
    };
    let options = RaftLogOptions { durability: Durability::Fsync, segments: None };
    // A replica that was emptied joins the existing group, even on the node that founded it.
    let is_founder =
        is_founder && host.store().group(RaftGroupId::Metadata).is_none_or(|log| log.incarnation().is_none());
    let origin = if is_founder { InitialState::New([host.member()].into()) } else { InitialState::Existing };
    let group = host
        .start_group(RaftGroupId::Metadata, options, origin, metadata.applier())
        .await
        .map_err(|error| failed(error.to_string()))?;
    // A newly bootstrapped group reports no voters yet.
    let is_alone = group.is_sole_voter() || (is_founder && group.status().voters.is_empty());
    let wait = if is_alone { START_DEADLINE } else { Duration::ZERO };
    match group.wait_serving(wait).await {
        Ok(()) => {}
        Err(ConsensusError::NoLeader { .. }) if wait.is_zero() => {}
        // Start the node anyway, but read-only. The last checkpoint contains the metadata, which is needed to
        // locate the readable records.
        Err(ConsensusError::Quarantined { reason }) if metadata.image().cluster().is_some() => {
            tracing::error!(
                reason,
                "the node is read-only and serves only what its last checkpoint proves intact: it rejoins by \
                 itself once the other nodes have all its data; without other nodes, copy what you need, or \
                 use `highwater backup restore` on a new cluster"
            );
        }
        Err(ConsensusError::Quarantined { reason }) => {
            let message = format!(
                "the stored metadata of the cluster is damaged: {reason}; nothing was changed: start the node \
                 in an empty directory, so that it copies its data from the other nodes; without any, use \
                 `highwater backup restore`"
            );
            return Err(BrokerError::new(ErrorCode::Quarantined, message));
        }
        Err(error) => return Err(failed(error.to_string())),
    }
    Ok(group)
}

impl Cluster {
    /// Returns the reason why this node is read-only, or `None` if it is not. A read-only node has a corrupt
    /// journal, and serves only the records that its last checkpoint proves to be intact.
    pub fn read_only(&self) -> Option<String> {
        self.metadata_group.status().quarantined
    }

    /// Returns the metadata voters that could lead the metadata group instead of `node`.
    pub fn metadata_successors(&self, image: &MetadataImage, node: NodeId) -> Vec<NodeId> {
        let status = self.metadata_group.status();
        let voters: BTreeSet<NodeId> = status.all_voters();
        let can_lead = |voter: &NodeId| {
            let record = image.node(*voter);
            *voter != node && record.is_some_and(|record| may_lead(record.mode)) && self.is_reachable(*voter)
        };
        voters.into_iter().filter(can_lead).collect()
    }

    /// Returns the nodes that should be metadata voters, given the `current` voters.
    pub fn planned_metadata_voters(
        &self,
        image: &MetadataImage,
        current: &BTreeSet<NodeId>,
    ) -> Option<BTreeSet<NodeId>> {
        let alive = image.nodes().map(|node| node.id).filter(|node| self.is_reachable(*node));
        // An unreachable node remains a voter until it is removed from the cluster, or counts as dead.
        let registered = current.iter().filter(|node| image.node(**node).is_some()).copied();
        let candidates: BTreeSet<NodeId> = registered.chain(alive).gather();
        plan_metadata_voters(image, current, metadata_voter_count(image, current.len()), &candidates).ok()
    }
}
