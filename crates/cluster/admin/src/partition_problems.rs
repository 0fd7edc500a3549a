//! Finds partitions that are unavailable, under-replicated or corrupt, by comparing the nodes' reports with the
//! metadata. Pure: the result depends only on these inputs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_controller::{MetadataImage, PartitionRecord, TopicRecord};
use highwater_node_runtime::error::BrokerError;
use highwater_node_runtime::node_report::{NodeReport, ReplicaState};
use highwater_types::{Gather as _, NodeId, PartitionId, PartitionIndex};

use super::PartitionProblem;

/// The reports from all nodes, and the metadata to compare them with.
pub(crate) struct ClusterReports {
    pub(crate) image: Arc<MetadataImage>,
    /// Maps each node to its report, or to the reason why the report is missing.
    pub(crate) nodes: BTreeMap<NodeId, Result<NodeReport, BrokerError>>,
    /// Maps each partition that has a leader to this leader and the partition's size in bytes.
    pub(crate) led: BTreeMap<PartitionId, (NodeId, u64)>,
    /// Replica states of partitions that are being moved or have out-of-sync replicas, as reported by their
    /// leaders.
    pub(crate) attention: BTreeMap<PartitionId, Vec<ReplicaState>>,
}

impl ClusterReports {
    /// Returns all partitions, sorted by topic name. The users' topics come first, because lists of problems are cut
    /// short.
    pub(crate) fn partitions(&self) -> impl Iterator<Item = (&Arc<TopicRecord>, PartitionId)> {
        let mut topics: Vec<_> = self.image.topics().collect();
        topics.sort_unstable_by(|a, b| (a.name.is_internal(), &a.name).cmp(&(b.name.is_internal(), &b.name)));
        topics.into_iter().flat_map(|topic| {
            let indexes = (0..topic.partition_count()).map(PartitionIndex);
            indexes.map(move |index| (topic, PartitionId { topic: topic.id, index }))
        })
    }

    /// Returns the leader of a partition, or `None` if no node reported leading it.
    pub(crate) fn leader(&self, id: PartitionId) -> Option<NodeId> {
        self.led.get(&id).map(|(node, _)| *node)
    }

    /// Returns true if a majority of the partition's replicas are on nodes that responded. These replicas can
    /// elect a leader.
    pub(crate) fn is_leadable(&self, record: &PartitionRecord) -> bool {
        let answering = record.replicas.iter().filter(|node| self.answers(**node)).count();
        answering > record.replicas.len() / 2
    }

    /// Returns whether a replica is in sync and intact, and its node can store more.
    pub(crate) fn is_sound(&self, id: PartitionId, node: NodeId) -> bool {
        let Some(Ok(report)) = self.nodes.get(&node) else { return false };
        let mut states = self.attention.get(&id).into_iter().flatten();
        report.takes_records()
            && !self.is_damaged(id, node)
            && states.all(|state| state.node != node || state.is_in_sync)
    }

    pub(crate) fn is_damaged(&self, id: PartitionId, node: NodeId) -> bool {
        let Some(Ok(report)) = self.nodes.get(&node) else { return false };
        report.quarantined.iter().any(|(damaged, _)| *damaged == id)
    }

    /// Returns whether a replica has no log, although its partition has had a leader.
    pub(crate) fn is_empty(&self, id: PartitionId, node: NodeId) -> bool {
        self.nodes
            .get(&node)
            .is_some_and(|report| report.as_ref().is_ok_and(|report| report.empty.contains(&id)))
    }

    pub(crate) fn answers(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(Result::is_ok)
    }

    fn problem(
        &self,
        topic: &TopicRecord,
        id: PartitionId,
        nodes: Vec<NodeId>,
        reason: String,
    ) -> PartitionProblem {
        PartitionProblem {
            topic: topic.name.as_str().to_owned(),
            id,
            leader: self.leader(id),
            nodes,
            reason,
            is_lost: false,
            has_survivor: false,
            has_one_replica: topic.partition(id.index).is_some_and(|record| record.holders().count() == 1),
        }
    }

    /// Returns the partitions without a leader.
    pub(crate) fn unavailable(&self) -> Vec<PartitionProblem> {
        let failed = self.reasons_by_partition(|report| &report.failed);
        let leaderless = self.partitions().filter(|(_, id)| !self.led.contains_key(id));
        let empty: BTreeSet<(PartitionId, NodeId)> = self
            .nodes
            .iter()
            .flat_map(|(node, report)| report.iter().flat_map(|report| &report.empty).map(|id| (*id, *node)))
            .gather();
        let problems = leaderless.filter_map(|(topic, id)| {
            let record = topic.partition(id.index)?;
            if let Some(problem) = self.lost_majority(topic, id, |node| empty.contains(&(id, node))) {
                return Some(problem);
            }
            let replicas = record.replicas.to_vec();
            let silent: Vec<NodeId> = replicas.iter().copied().filter(|node| !self.answers(*node)).collect();
            let reason = match silent.as_slice() {
                [] => match failed.get(&id) {
                    None => "it has no leader at the moment".to_owned(),
                    Some(failed) => format!("it has no leader: {}", not_started(failed)),
                },
                [only] if replicas.len() == 1 => {
                    format!("its only replica is on node {only}, which cannot be reached")
                }
                silent => format!(
                    "it has no leader: {} of its {} replicas cannot be reached ({})",
                    silent.len(),
                    replicas.len(),
                    list(silent)
                ),
            };
            Some(self.problem(topic, id, if silent.is_empty() { replicas } else { silent }, reason))
        });
        let mut problems: Vec<_> = problems.collect();
        // The start of the list should show many topics, not many partitions of one.
        let is_internal =
            |id: PartitionId| self.image.topic(id.topic).is_some_and(|topic| topic.name.is_internal());
        problems.sort_by_cached_key(|problem| (is_internal(problem.id), problem.id.index));
        problems
    }

    /// Describes a partition whose replicas are no majority without those that are wiped or damaged.
    fn lost_majority(
        &self,
        topic: &TopicRecord,
        id: PartitionId,
        is_wiped: impl Fn(NodeId) -> bool,
    ) -> Option<PartitionProblem> {
        let record = topic.partition(id.index)?;
        let voters = record.reassignment.as_ref().map_or(&record.replicas, |moving| &moving.before);
        let (wiped, others): (Vec<NodeId>, Vec<_>) = voters.iter().partition(|node| is_wiped(**node));
        let damaged: Vec<NodeId> = others.into_iter().filter(|node| self.is_damaged(id, *node)).collect();
        let left: Vec<NodeId> =
            record.holders().filter(|node| !is_wiped(*node) && !self.is_damaged(id, *node)).collect();
        let of = voters.len();
        let is_lost = wiped.len() * 2 > of || (wiped.len() * 2 == of && left.is_empty());
        // A damaged replica usually heals as soon as the others run.
        let may_heal = wiped.len() * 2 < of && !left.iter().all(|node| self.answers(*node));
        if (wiped.len() + damaged.len()) * 2 < of || (left.is_empty() && !is_lost) || may_heal {
            return None;
        }
        let gone = |nodes: &[NodeId], how: &str| {
            let verb = if nodes.len() == 1 { "is" } else { "are" };
            (!nodes.is_empty())
                .then(|| format!("{} of its {of} replicas {verb} {how} ({})", nodes.len(), list(nodes)))
        };
        let causes = [gone(&wiped, "gone with earlier data directories"), gone(&damaged, "damaged")];
        let causes = causes.into_iter().flatten().collect::<Vec<_>>().join(", ");
        let reason = match (of, left.is_empty()) {
            (1, true) => format!(
                "its only replica is gone: it was in an earlier data directory of node {}",
                list(&wiped)
            ),
            (_, true) => causes,
            (_, false) => format!("{causes}, and the rest ({}) are no majority", list(&left)),
        };
        let problem = self.problem(topic, id, [wiped, damaged].concat(), reason);
        Some(PartitionProblem { is_lost, has_survivor: !left.is_empty(), ..problem })
    }

    /// Returns the partitions that have a leader but too few in-sync replicas.
    pub(crate) fn under_replicated(&self) -> Vec<PartitionProblem> {
        let failed = self.reasons_by_partition(|report| &report.failed);
        let problems = self.partitions().filter_map(|(topic, id)| {
            let behind: Vec<&ReplicaState> = self
                .attention
                .get(&id)?
                .iter()
                .filter(|state| !state.is_in_sync && !state.is_leaving)
                .collect();
            if !is_under_replicated(self.attention.get(&id)?, topic.partition(id.index)?.replicas.len()) {
                return None;
            }
            let damaged_leader = self.leader(id).filter(|leader| self.is_damaged(id, *leader));
            let reasons: Vec<String> = behind
                .iter()
                .map(|state| {
                    let mut failed = failed.get(&id).into_iter().flatten();
                    let failed = failed.find(|(node, _)| *node == state.node);
                    failed.map_or_else(|| state.problem(), |failed| not_started(&[*failed]))
                })
                .chain(
                    damaged_leader
                        .map(|node| format!("the leader, node {node}, cannot send its damaged records")),
                )
                .collect();
            let nodes = behind.iter().map(|state| state.node).collect();
            Some(self.problem(topic, id, nodes, reasons.join("; ")))
        });
        problems.collect()
    }

    /// Returns the partitions with corrupt replicas.
    pub(crate) fn quarantined(&self) -> Vec<PartitionProblem> {
        let damaged = self.reasons_by_partition(|report| &report.quarantined);
        let problems = self.partitions().filter_map(|(topic, id)| {
            let damaged = damaged.get(&id)?;
            let reasons: Vec<_> =
                damaged.iter().map(|(node, reason)| format!("on node {node}: {reason}")).collect();
            let nodes = damaged.iter().map(|(node, _)| *node).collect();
            Some(self.problem(topic, id, nodes, reasons.join("; ")))
        });
        problems.collect()
    }

    /// Collects the reasons that `of` extracts from each report, grouped by partition and paired with the
    /// reporting node.
    pub(crate) fn reasons_by_partition(
        &self,
        of: impl Fn(&NodeReport) -> &[(PartitionId, String)],
    ) -> BTreeMap<PartitionId, Vec<(NodeId, &str)>> {
        let mut reasons: BTreeMap<PartitionId, Vec<(NodeId, &str)>> = BTreeMap::new();
        for (node, report) in &self.nodes {
            for (id, reason) in report.iter().flat_map(&of) {
                reasons.entry(*id).or_default().push((*node, reason.as_str()));
            }
        }
        reasons
    }
}

/// Returns true if the partition has fewer in-sync replicas than its replication factor, `replicas`. An in-sync
/// replica still counts while it is being removed. If all out-of-sync replicas are being removed, the partition
/// is not under-replicated.
pub(crate) fn is_under_replicated(states: &[ReplicaState], replicas: usize) -> bool {
    states.iter().any(|state| !state.is_in_sync && !state.is_leaving)
        && states.iter().filter(|state| state.is_in_sync).count() < replicas
}

/// Describes replicas that failed to start, with the reason for each failure.
fn not_started(failed: &[(NodeId, &str)]) -> String {
    let reasons = failed
        .iter()
        .map(|(node, reason)| format!("on node {node} it could not be started and is tried again: {reason}"));
    reasons.collect::<Vec<_>>().join("; ")
}

/// Formats node ids as a comma-separated list.
pub(crate) fn list(nodes: &[NodeId]) -> String {
    let nodes: Vec<_> = nodes.iter().map(NodeId::to_string).collect();
    nodes.join(", ")
}

#[cfg(test)]
mod tests {
    use highwater_types::ErrorCode;

    use super::*;
    use crate::fixtures::{id, image, state};

    fn silent() -> Result<NodeReport, BrokerError> {
        Err(BrokerError::new(ErrorCode::Unavailable, "silent"))
    }

    #[test]
    fn a_partition_without_a_leader_names_the_unreachable_nodes() {
        let nodes = BTreeMap::from([
            (NodeId(1), Ok(NodeReport::default())),
            (NodeId(2), silent()),
            (NodeId(3), silent()),
        ]);
        let led = BTreeMap::from([(id(0), (NodeId(1), 10))]);
        let reports = ClusterReports { image: image().into(), nodes, led, attention: BTreeMap::new() };
        let problems = reports.unavailable();
        assert_eq!(problems.len(), 1);
        assert_eq!((problems[0].id, problems[0].leader), (id(1), None));
        assert_eq!(problems[0].nodes, [NodeId(2), NodeId(3)]);
        assert!(problems[0].reason.contains("2 of its 3 replicas cannot be reached (2, 3)"));
        assert!(reports.under_replicated().is_empty());
    }

    #[test]
    fn a_lagging_replica_is_no_problem_while_the_replica_it_replaces_is_in_sync() {
        let nodes = (1..=3).map(|node| (NodeId(node), Ok(NodeReport::default()))).collect();
        let led = BTreeMap::from([(id(0), (NodeId(1), 10)), (id(1), (NodeId(1), 10))]);
        let lags = vec![state(1, true), state(2, true), state(3, false)];
        let leaving = ReplicaState { is_leaving: true, ..state(4, true) };
        let moves = vec![state(1, true), state(2, true), state(3, false), leaving];
        let attention = BTreeMap::from([(id(0), lags), (id(1), moves)]);
        let reports = ClusterReports { image: image().into(), nodes, led, attention };
        let problems = reports.under_replicated();
        assert_eq!(problems.len(), 1);
        assert_eq!((problems[0].id, problems[0].nodes.as_slice()), (id(0), &[NodeId(3)][..]));
        assert!(problems[0].reason.contains("node 3 is 5000 entries"), "{}", problems[0].reason);
        assert!(reports.unavailable().is_empty());
    }

    #[test]
    fn a_replica_that_failed_to_start_is_reported_with_the_reason() {
        let failed = NodeReport {
            failed: vec![(id(0), "no space".to_owned()), (id(1), "no space".to_owned())],
            ..NodeReport::default()
        };
        let nodes = BTreeMap::from([
            (NodeId(1), Ok(NodeReport::default())),
            (NodeId(2), Ok(NodeReport::default())),
            (NodeId(3), Ok(failed)),
        ]);
        let led = BTreeMap::from([(id(0), (NodeId(1), 10))]);
        // The replica on node 3 does not follow the leader, so its lag is unknown.
        let silent = ReplicaState { lag_entries: None, ..state(3, false) };
        let attention = BTreeMap::from([(id(0), vec![state(1, true), state(2, true), silent])]);
        let reports = ClusterReports { image: image().into(), nodes, led, attention };
        let reason = "on node 3 it could not be started and is tried again: no space";
        let problems = reports.under_replicated();
        assert_eq!(problems.len(), 1);
        assert_eq!((problems[0].nodes.as_slice(), problems[0].reason.as_str()), (&[NodeId(3)][..], reason));
        let problems = reports.unavailable();
        assert_eq!(problems.len(), 1);
        assert_eq!(problems[0].reason, format!("it has no leader: {reason}"));
    }

    #[test]
    fn a_damaged_replica_is_reported_with_its_node() {
        let damaged = NodeReport { quarantined: vec![(id(1), "a hole".to_owned())], ..NodeReport::default() };
        let nodes = BTreeMap::from([(NodeId(2), Ok(damaged)), (NodeId(3), silent())]);
        let reports =
            ClusterReports { image: image().into(), nodes, led: BTreeMap::new(), attention: BTreeMap::new() };
        let problems = reports.quarantined();
        assert_eq!(problems.len(), 1);
        assert_eq!((problems[0].id, problems[0].nodes.as_slice()), (id(1), &[NodeId(2)][..]));
        assert_eq!(problems[0].reason, "on node 2: a hole");
    }
}
