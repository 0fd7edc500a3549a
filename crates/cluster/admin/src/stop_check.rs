//! Decides whether a node may stop: the metadata and every partition must keep a majority that is in sync. Pure: the result
//! depends only on the nodes' reports and on the metadata.
//!
//! A node in maintenance counts as stopped, because it has been told that it may. Partitions with a single replica never
//! prevent a stop; see [`super::NodeProgress::unavailable_meanwhile`].

use std::collections::BTreeSet;

use highwater_controller::{NodeMode, PartitionRecord};
use highwater_node_runtime::node_report::{ReplicaRole, StopPhase};
use highwater_types::{NodeId, PartitionId};

use super::{ClusterReports, StuckPartition};

/// What would lose its majority if a node stopped now.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StopCheck {
    /// The partitions, each with the reason.
    pub partitions: Vec<StuckPartition>,
    /// Why the cluster's metadata would lose its majority. `None` if it would keep it.
    pub metadata: Option<String>,
}

impl ClusterReports {
    /// Checks whether a node may stop. `pending` contains the metadata voters whose votes do not count yet.
    pub(crate) fn check_stop(
        &self,
        node: NodeId,
        metadata_voters: &BTreeSet<NodeId>,
        pending: &BTreeSet<NodeId>,
    ) -> StopCheck {
        let partitions = self.partitions().filter_map(|(topic, id)| {
            let record = topic.partition(id.index).filter(|record| record.is_held_by(node))?;
            let reason = self.partition_danger(node, id, record)?;
            Some(StuckPartition { topic: topic.name.as_str().to_owned(), id, reason })
        });
        let metadata = self.metadata_danger(node, metadata_voters, pending);
        StopCheck { partitions: partitions.collect(), metadata }
    }

    fn partition_danger(&self, node: NodeId, id: PartitionId, record: &PartitionRecord) -> Option<String> {
        // A leader reports the states only if a replica is moving or not in sync.
        let states = self.attention.get(&id).map_or(&[][..], Vec::as_slice);
        let voters = states.iter().filter(|state| state.role == Some(ReplicaRole::Voter)).count();
        let problem = |other: NodeId| {
            self.absence(other).or_else(|| match states.iter().find(|state| state.node == other) {
                Some(state) => (!state.is_in_sync).then(|| state.problem()),
                None => self.leader(id).is_none().then(|| "it has no leader at the moment".to_owned()),
            })
        };
        danger(voters.max(record.replicas.len()), record.holders().filter(|other| *other != node).map(problem))
    }

    fn metadata_danger(
        &self,
        node: NodeId,
        voters: &BTreeSet<NodeId>,
        pending: &BTreeSet<NodeId>,
    ) -> Option<String> {
        let problem = |other: &NodeId| {
            let report = self.nodes.get(other).and_then(|report| report.as_ref().ok());
            let lags = report.is_some_and(|report| report.metadata_version < self.image.version().0);
            self.absence(*other)
                .or_else(|| pending.contains(other).then(|| format!("node {other} is not a voter yet")))
                .or_else(|| lags.then(|| format!("node {other} lacks the newest changes")))
        };
        danger(voters.len(), voters.iter().filter(|other| **other != node).map(problem))
            .filter(|_| voters.contains(&node))
    }

    /// Returns why no majority can rely on a node, whatever its replicas have stored.
    fn absence(&self, node: NodeId) -> Option<String> {
        let is_in_maintenance =
            self.image.node(node).is_some_and(|record| record.mode == NodeMode::Maintenance);
        let why = match self.nodes.get(&node) {
            None | Some(Err(_)) => "does not answer",
            Some(Ok(_)) if is_in_maintenance => "is in maintenance",
            Some(Ok(report)) if report.stop_phase == Some(StopPhase::Leaving) => "is about to stop",
            Some(Ok(report)) if !report.takes_records() => "cannot store anything",
            Some(Ok(_)) => return None,
        };
        Some(format!("node {node} {why}"))
    }
}

/// Returns why a group would have no majority. `others` has the problem of each remaining replica, if it has one.
fn danger(voters: usize, others: impl Iterator<Item = Option<String>>) -> Option<String> {
    let others: Vec<Option<String>> = others.collect();
    let sound = others.iter().filter(|problem| problem.is_none()).count();
    if voters == 1 || sound * 2 > voters {
        return None;
    }
    let mut problems: Vec<String> = others.into_iter().flatten().collect();
    problems.dedup();
    Some(match problems.is_empty() {
        true => format!("it has {voters} replicas, and needs all of them"),
        false => problems.join(", and "),
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use highwater_types::ErrorCode;

    use super::*;
    use crate::fixtures::{id, image, state};
    use highwater_node_runtime::error::BrokerError;
    use highwater_node_runtime::node_report::NodeReport;

    fn healthy() -> ClusterReports {
        let report = NodeReport { metadata_version: u64::MAX, ..NodeReport::default() };
        let nodes = (1..=3).map(|node| (NodeId(node), Ok(report.clone()))).collect();
        let led = BTreeMap::from([(id(0), (NodeId(1), 10)), (id(1), (NodeId(1), 10))]);
        ClusterReports { image: image().into(), nodes, led, attention: BTreeMap::new() }
    }

    fn check(reports: &ClusterReports, node: u64) -> StopCheck {
        reports.check_stop(NodeId(node), &(1..=3).map(NodeId).collect(), &BTreeSet::new())
    }

    #[test]
    fn the_founder_may_not_stop_while_the_others_are_becoming_voters() {
        let checked =
            healthy().check_stop(NodeId(1), &[1, 2, 3].map(NodeId).into(), &[2, 3].map(NodeId).into());
        assert_eq!(
            checked.metadata.as_deref(),
            Some("node 2 is not a voter yet, and node 3 is not a voter yet")
        );
    }

    #[test]
    fn while_one_node_of_three_is_down_no_other_may_stop() {
        let mut reports = healthy();
        assert_eq!(check(&reports, 2), StopCheck::default());
        reports.nodes.insert(NodeId(3), Err(BrokerError::new(ErrorCode::Unavailable, "silent")));
        let checked = check(&reports, 2);
        assert_eq!(
            (checked.partitions.len(), checked.metadata.as_deref()),
            (2, Some("node 3 does not answer"))
        );
        assert_eq!(check(&reports, 3), StopCheck::default());
    }

    #[test]
    fn a_lagging_replica_endangers_only_its_partition_and_may_stop_itself() {
        let mut reports = healthy();
        reports.attention.insert(id(1), vec![state(1, true), state(2, true), state(3, false)]);
        let StopCheck { partitions, metadata } = check(&reports, 2);
        assert_eq!((partitions.len(), partitions[0].id, metadata), (1, id(1), None));
        assert!(partitions[0].reason.starts_with("node 3 is 5000 entries"), "{partitions:?}");
        assert_eq!(check(&reports, 3), StopCheck::default());
    }

    #[test]
    fn two_replicas_need_each_other_and_five_can_spare_two() {
        let of =
            |voters, down| danger(voters, (1..voters).map(|other| (other <= down).then(|| "down".to_owned())));
        assert_eq!(of(2, 0).as_deref(), Some("it has 2 replicas, and needs all of them"));
        assert_eq!((of(1, 0), of(5, 1), of(5, 2).as_deref()), (None, None, Some("down")));
    }
}
