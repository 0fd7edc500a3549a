//! Runs the balancer on the metadata leader: collects the nodes' reports, lets [`plan_next_moves`] decide, and proposes the
//! result. All progress is in the metadata, so the next leader continues where this one stops.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_controller::{
    BalancerMoves, DiskUse, MetadataCommand, NodeCondition, Observations, PartitionCondition, plan_next_moves,
    plan_troubles,
};
use highwater_node_runtime::cluster::find_topic;
use highwater_node_runtime::error::BrokerError;
use highwater_node_runtime::request::TopicRef;
use highwater_types::dynamic_settings::{BALANCE_DEAD_NODE, BALANCE_DELAY};
use highwater_types::{Gather as _, NodeId, PartitionId, PartitionIndex};
use tokio::time::{Instant, sleep};

use super::balancer_status::{because, trouble_of};
use super::{Admin, ClusterReports};

/// Interval at which the presence of the nodes is noted, and between rounds while replicas move.
const TICK: Duration = Duration::from_millis(500);
/// Interval between rounds while nothing moves. A round asks every node about all partitions that it leads.
const ROUND_INTERVAL_MAX: Duration = Duration::from_secs(10);
/// Number of rounds within the shortest time that the settings name.
const ROUNDS_PER_DELAY: u32 = 4;

impl Admin {
    /// Balances the cluster whenever this node leads its metadata, until the future is dropped.
    pub async fn balance(&self) {
        // Nodes that answer pings but give no report, such as a process that waits to join.
        let mut mute = BTreeSet::new();
        let (mut last_round, mut is_moving) = (Instant::now(), false);
        loop {
            let image = self.cluster.image();
            let answers = |node| self.cluster.is_reachable(node) && !mute.contains(&node);
            self.presence.note(image.nodes().map(|node| (node.id, answers(node.id))));
            let settings = image.settings();
            let delay = settings
                .duration_of_cluster(BALANCE_DELAY)
                .min(settings.duration_of_cluster(BALANCE_DEAD_NODE));
            let has_work = (settings.is_balancing() && image.nodes().len() > 1)
                || image.nodes().any(|node| node.trouble.is_some());
            if !has_work || !self.cluster.metadata_group().status().is_serving {
                mute.clear();
            } else if is_moving || last_round.elapsed() >= (delay / ROUNDS_PER_DELAY).min(ROUND_INTERVAL_MAX) {
                let reports = self.collect_reports().await;
                let seen = self.observe(&reports);
                let silent = seen
                    .nodes
                    .iter()
                    .filter(|(_, condition)| matches!(condition, NodeCondition::Silent { .. }));
                mute = silent.map(|(node, _)| *node).filter(|node| self.cluster.is_reachable(*node)).gather();
                is_moving = self.run_round(&reports, &seen).await.unwrap_or_else(|error| {
                    tracing::debug!(%error, "the balancer's change was not made; it plans again");
                    false
                });
                last_round = Instant::now();
            }
            sleep(TICK).await;
        }
    }

    /// Records new troubles, or else starts moves. Returns whether the next round should follow soon.
    async fn run_round(&self, reports: &ClusterReports, seen: &Observations) -> Result<bool, BrokerError> {
        let image = &reports.image;
        let troubles = plan_troubles(image, seen);
        for (record, trouble) in &troubles {
            let (node, incarnation, trouble) = (record.id, record.incarnation, *trouble);
            self.cluster.propose(&MetadataCommand::SetNodeTrouble { node, incarnation, trouble }).await?;
            match trouble {
                Some(trouble) => tracing::warn!(
                    "{}: its replicas move to other nodes where possible",
                    trouble_of(node, trouble)
                ),
                None => tracing::info!(%node, "a node can take replicas again"),
            }
        }
        // The reports took time, during which an operator may have paused the balancer.
        if !troubles.is_empty() || !self.cluster.settings().is_balancing() {
            return Ok(!troubles.is_empty());
        }
        let Some(BalancerMoves { reason, moves, replication_factors }) =
            plan_next_moves(image, seen, self.random.next_u64()).next
        else {
            return Ok(image
                .partitions()
                .any(|(id, _, record)| record.reassignment.is_some() && seen.partitions.contains_key(&id)));
        };
        let (count, at) = (moves.len(), self.clock.now());
        self.cluster.propose(&MetadataCommand::MoveReplicas { moves, replication_factors, reason, at }).await?;
        tracing::info!(count, "the balancer moves partitions {}", because(reason));
        Ok(true)
    }

    /// Converts the nodes' reports to what the planner needs.
    pub(crate) fn observe(&self, reports: &ClusterReports) -> Observations {
        let nodes = reports.nodes.iter().map(|(node, report)| {
            let condition = match report.as_ref().ok().filter(|report| report.read_only.is_none()) {
                Some(report) => {
                    let (total_bytes, is_full) = (report.disk_total_bytes, !report.takes_records());
                    let disk = DiskUse {
                        total_bytes,
                        used_bytes: total_bytes.saturating_sub(report.disk_free_bytes),
                        is_full,
                    };
                    NodeCondition::Answers { since: self.presence.since(*node, true).min(report.uptime), disk }
                }
                None => NodeCondition::Silent { since: self.presence.since(*node, false) },
            };
            (*node, condition)
        });
        let damaged = reports.reasons_by_partition(|report| &report.quarantined);
        let condition = |id: &PartitionId, size_bytes| {
            let lagging = reports.attention.get(id).into_iter().flatten().filter(|state| !state.is_in_sync);
            let damaged = damaged.get(id).into_iter().flatten().map(|(node, _)| *node);
            let out_of_sync: Vec<NodeId> = lagging.map(|state| state.node).chain(damaged).collect();
            PartitionCondition { size_bytes, out_of_sync }
        };
        let partitions = reports.led.iter().map(|(id, (_, size))| (*id, condition(id, *size)));
        Observations { now: self.clock.now(), nodes: nodes.gather(), partitions: partitions.gather() }
    }

    /// Lets the balancer move the partitions of a topic again, or of all topics. Returns the metadata version that reflects
    /// this, and the number of partitions that were pinned.
    ///
    /// # Errors
    /// Returns an error if the topic does not exist, or if the metadata cannot be changed.
    pub async fn unpin(&self, topic: Option<TopicRef>) -> Result<(u64, usize), BrokerError> {
        self.cluster.refresh().await?;
        let image = self.cluster.image();
        let only = topic.map(|topic| find_topic(&image, &topic).map(|topic| topic.id)).transpose()?;
        let (mut version, mut count) = (image.version().0, 0);
        for topic in image.topics().filter(|topic| only.is_none_or(|only| only == topic.id)) {
            let pinned = topic.partitions.iter().filter(|partition| partition.is_pinned).count();
            if pinned > 0 {
                let unpin = MetadataCommand::PinPartitions {
                    topic: topic.id,
                    first: PartitionIndex(0),
                    is_pinned: false,
                };
                version = self.cluster.propose(&unpin).await?.version.0;
                count += pinned;
            }
        }
        Ok((version, count))
    }
}
