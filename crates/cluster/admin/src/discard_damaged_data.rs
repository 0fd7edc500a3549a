//! Decides whether a node with a corrupt data directory may discard its data and rejoin with an empty
//! directory.
//!
//! The data might contain the last copy of a record, or a vote that a majority depends on. The metadata leader
//! therefore allows this only if a majority of the replicas keeps every record and every vote without this
//! node. For example, suppose that node 2 of a three-node cluster has just discarded its data. Until node 2 has
//! caught up, nodes 1 and 3 are the only majority that has all records and votes. Node 3 must therefore keep
//! its data.
//!
//! The permission itself changes nothing in the cluster. The node's old incarnation is removed when the new one
//! registers. The leader of each Raft group then adds the new incarnation in a committed membership change (see
//! [`highwater_node_runtime::upkeep`]).

use highwater_consensus::MemberStatus;
use highwater_node_runtime::cluster::find_node;
use highwater_node_runtime::error::BrokerError;
use highwater_node_runtime::node_report::{ReplicaRole, ReplicaState};
use highwater_types::limits::REFUSAL_EXAMPLES_MAX;
use highwater_types::{ClusterId, ErrorCode, Incarnation, NodeId, PartitionId};

use super::{Admin, ClusterReports};

impl Admin {
    /// Decides whether a node may discard its corrupt data. The node sends this request itself, before it
    /// starts its Raft groups.
    ///
    /// # Errors
    /// Returns `NOT_LEADER`, with a leader hint, if another node is the metadata leader. Any other error
    /// explains why the node must keep the data, for example because some partitions need it.
    pub async fn allow_discarding_data(
        &self,
        cluster: ClusterId,
        node: NodeId,
        incarnation: Incarnation,
    ) -> Result<(), BrokerError> {
        self.cluster.check_leads_metadata(cluster)?;
        // A successful refresh proves that the metadata group has a majority without the requesting node. It
        // also updates the local image.
        self.cluster.refresh().await?;
        let image = self.cluster.image();
        let is_registered = image.node(node).is_some_and(|record| record.incarnation == incarnation);
        if !is_registered && image.retired().find(node, incarnation).is_none() {
            // This directory has never joined, so no vote or record in it counts. Its successor is checked like any newcomer.
            return Ok(());
        }
        let reports = self.collect_reports().await;
        let record = find_node(&reports.image, node)?;
        if record.incarnation != incarnation {
            let message = format!(
                "the cluster knows node {node} with another data directory than this one: start it with that, or in an empty directory"
            );
            return Err(BrokerError::invalid_request(message));
        }
        // The requesting node does not participate in any Raft group yet. If the metadata group still reports a
        // replica with this node id as in sync, that replica belongs to another process. This process uses the
        // same id and a copy of the data directory.
        let standing = self.cluster.metadata_group().member_statuses().unwrap_or_default();
        if standing.get(&node).is_some_and(MemberStatus::is_in_sync) {
            let message = format!("node {node} runs elsewhere, or did a moment ago");
            return Err(BrokerError::new(ErrorCode::Unavailable, message));
        }
        let missing = partitions_needing(&reports, node);
        if missing.is_empty() {
            tracing::warn!(%node, %incarnation, "a node may discard its damaged data: the cluster has all of it elsewhere; the node joins again as a new member");
            return Ok(());
        }
        Err(refusal(node, &missing))
    }
}

/// Returns the partitions that still need their replica on `node`, each with the reason.
pub(crate) fn partitions_needing(reports: &ClusterReports, node: NodeId) -> Vec<(String, String)> {
    let held = reports
        .partitions()
        .filter(|(topic, id)| topic.partition(id.index).is_some_and(|record| record.is_held_by(node)));
    let missing = held.filter_map(|(topic, id)| {
        let is_alone = topic.partition(id.index)?.holders().all(|holder| holder == node);
        let why = if is_alone { "this is its only replica".to_owned() } else { why_needed(reports, id, node)? };
        Some((format!("{}-{}", topic.name, id.index), why))
    });
    missing.collect()
}

/// Returns the reason why the partition might still need its replica on `node`, or `None` if it certainly does
/// not.
pub(crate) fn why_needed(reports: &ClusterReports, id: PartitionId, node: NodeId) -> Option<String> {
    let Some(leader) = reports.leader(id).filter(|leader| *leader != node) else {
        return Some("nobody leads it without this replica".to_owned());
    };
    let Some(states) = reports.attention.get(&id) else {
        return Some(format!("its leader, node {leader}, does not miss this replica yet"));
    };
    let is_voter = |state: &ReplicaState| state.role == Some(ReplicaRole::Voter);
    // A replica without a vote has confirmed nothing.
    let has_no_vote =
        |state: &ReplicaState| matches!(state.role, Some(ReplicaRole::Learner | ReplicaRole::Missing));
    if states.iter().any(|state| state.node == node && has_no_vote(state)) {
        return None;
    }
    let in_sync =
        states.iter().filter(|state| is_voter(state) && state.node != node && state.is_in_sync).count();
    // Count all voters. A rejoining node may still be listed as a voter although it acknowledges nothing yet.
    let voters = states.iter().filter(|state| is_voter(state)).count();
    let of = voters.max(states.iter().filter(|state| !state.is_leaving).count());
    (in_sync * 2 <= of)
        .then(|| format!("only {in_sync} of its {of} replicas are voters in sync without this one"))
}

/// Lists a few of the partitions that need a node's replica.
pub(crate) fn examples(needing: &[(String, String)]) -> String {
    let shown: Vec<String> =
        needing.iter().take(REFUSAL_EXAMPLES_MAX).map(|(name, why)| format!("{name}: {why}")).collect();
    format!("{}{}", shown.join("; "), if needing.len() > shown.len() { "; …" } else { "" })
}

fn refusal(node: NodeId, missing: &[(String, String)]) -> BrokerError {
    let count = missing.len();
    let message = format!(
        "what node {node} has stored may be needed: {count} of its partitions do not go on without it ({}). Bring the other \
         nodes up; the records of a partition that only this node has come back from a backup, or go with its topic",
        examples(missing)
    );
    BrokerError::new(ErrorCode::Unavailable, message)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::fixtures::{id, image, state};

    const LOST: NodeId = NodeId(3);

    /// Returns the partitions that need node 3. Partition 0 has the given `leader` and replica `states`.
    /// Partition 1 has enough in-sync replicas.
    fn missing(leader: Option<u64>, states: Option<Vec<ReplicaState>>) -> Vec<(String, String)> {
        let well = vec![state(1, true), state(2, true), state(3, false)];
        let mut led = BTreeMap::from([(id(1), (NodeId(1), 10))]);
        led.extend(leader.map(|leader| (id(0), (NodeId(leader), 10))));
        let mut attention = BTreeMap::from([(id(1), well)]);
        attention.extend(states.map(|states| (id(0), states)));
        partitions_needing(
            &ClusterReports { image: image().into(), nodes: BTreeMap::new(), led, attention },
            LOST,
        )
    }

    fn learner(node: u64) -> ReplicaState {
        ReplicaState { role: Some(ReplicaRole::Learner), ..state(node, false) }
    }

    #[test]
    fn data_may_be_discarded_while_a_majority_of_all_voters_is_in_sync_without_it() {
        assert!(missing(Some(1), Some(vec![state(1, true), state(2, true), state(3, false)])).is_empty());
        let short = missing(Some(1), Some(vec![state(1, true), state(2, false), state(3, false)]));
        assert_eq!(short.len(), 1, "{short:?}");
        assert_eq!(short[0].0, "orders-0");
        assert!(short[0].1.contains("only 1 of its 3 replicas"), "{short:?}");
    }

    #[test]
    fn a_partition_without_another_leader_needs_the_replica() {
        for leader in [None, Some(LOST.0)] {
            let missing = missing(leader, Some(vec![state(3, true)]));
            assert!(missing[0].1.contains("nobody leads it"), "{missing:?}");
        }
    }

    #[test]
    fn data_is_kept_while_the_leader_still_counts_the_replica_as_in_sync() {
        assert!(missing(Some(1), None)[0].1.contains("does not miss"));
    }

    #[test]
    fn the_second_of_three_nodes_keeps_its_data_until_the_first_has_caught_up() {
        // Node 2 has already discarded its data. In the first case, only two voters remain. In the second
        // case, node 2 has rejoined as a learner.
        for states in [vec![state(1, true), state(3, false)], vec![state(1, true), learner(2), state(3, false)]]
        {
            assert!(missing(Some(1), Some(states.clone()))[0].1.contains("only 1 of its"), "{states:?}");
        }
    }
}
