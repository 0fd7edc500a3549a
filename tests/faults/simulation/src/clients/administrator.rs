//! An administrator that changes the cluster during the load phase. It transfers leadership, moves replicas,
//! puts nodes into maintenance mode, and drains, removes and adds nodes.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use highwater_client::v1::plan_reassignment_request::Goal;
use highwater_client::v1::{
    ApplyReassignmentRequest, AssignmentGoal, BalanceGoal, CancelReassignmentsRequest, NodeMode,
    PartitionAssignment, RemoveNodeRequest, ReplicationGoal, SetNodeModeRequest, TransferLeaderRequest,
};
use highwater_client::{Admin, Client, ClientError};
use highwater_types::NodeId;
use tokio::time::{sleep, timeout};

use super::{CALL_TIMEOUT, REPLICAS, Shared, TWO_REPLICAS, replicas_of};
use crate::seeded_random::SeededRandom;

/// Timeout for a node's new mode to take effect.
const MODE_TIMEOUT: Duration = Duration::from_secs(8);

/// Performs random operations until the load ends. Each operation may fail.
pub(super) async fn run(shared: Arc<Shared>) {
    let administrator = Administrator::new(&shared, "members");
    while shared.is_loading() {
        sleep(Duration::from_millis(administrator.chance.within(100..2500))).await;
        let (what, done) = administrator.next().await;
        match done {
            Ok(()) => shared.trace.note(format_args!("{what}: done")),
            Err(error) => shared.trace.note(format_args!("{what}: {error}")),
        }
    }
}

/// Makes every node active again, and waits until all reassignments are complete.
pub(super) async fn finish(shared: &Shared) {
    let administrator = Administrator::new(shared, "members in the end");
    while let Err(error) = administrator.end().await {
        shared.trace.note(format_args!("the nodes are not as they should be: {error}"));
        sleep(Duration::from_millis(200)).await;
    }
}

struct Administrator<'a> {
    shared: &'a Shared,
    chance: SeededRandom,
    client: Client,
}

pub(super) type Failure = Box<dyn std::error::Error + Send + Sync>;

impl<'a> Administrator<'a> {
    fn new(shared: &'a Shared, name: &str) -> Self {
        Self { shared, chance: shared.chance(name), client: shared.client(name) }
    }

    fn admin(&self) -> Admin {
        self.client.admin()
    }

    fn any_node(&self) -> u64 {
        self.chance.within(1..self.shared.load.nodes + 1)
    }

    /// Performs a random operation. Returns its description and result.
    async fn next(&self) -> (String, Result<(), Failure>) {
        if self.shared.load.topics.contains_key(TWO_REPLICAS) && self.chance.one_in(3) {
            return ("another replication factor".to_owned(), self.change_replication_factor().await);
        }
        let node = self.any_node();
        // Replicas can only move if there are more nodes than replicas.
        let kinds = if self.shared.load.nodes > u64::from(REPLICAS) { 6 } else { 2 };
        match self.chance.below(kinds) {
            0 => (format!("a leader for node {node}"), self.transfer(node).await),
            1 => (format!("maintenance of node {node}"), self.maintain(node).await),
            2 => ("other replicas".to_owned(), self.reassign().await),
            3 => ("balance".to_owned(), self.apply(Goal::Balance(BalanceGoal {})).await),
            4 => ("moves turned around".to_owned(), self.cancel().await),
            _ => (format!("removal of node {node}"), self.replace(node).await),
        }
    }

    async fn transfer(&self, to_node_id: u64) -> Result<(), Failure> {
        let partitions = self.shared.load.partitions();
        let partition = self.chance.pick(&partitions);
        let (topic, partition) = (partition.topic.clone(), partition.partition.0);
        let request =
            TransferLeaderRequest { topic, partition, to_node_id, ..TransferLeaderRequest::default() };
        within(self.admin().transfer_leader(request)).await.map(drop)
    }

    async fn maintain(&self, node: u64) -> Result<(), Failure> {
        let done = self.mode(node, NodeMode::Maintenance).await;
        sleep(Duration::from_millis(self.chance.below(2000))).await;
        self.mode(node, NodeMode::Active).await?;
        done
    }

    /// Sets a node's mode and waits until it takes effect.
    async fn mode(&self, node: u64, mode: NodeMode) -> Result<(), Failure> {
        within(self.admin().set_node_mode(SetNodeModeRequest { node_id: node, mode: mode.into() })).await?;
        let has_effect = async {
            while !self.is_done(node).await {
                sleep(Duration::from_millis(100)).await;
            }
        };
        Ok(timeout(MODE_TIMEOUT, has_effect).await?)
    }

    async fn is_done(&self, node: u64) -> bool {
        let described = within(self.admin().describe_node(NodeId(node))).await;
        described.is_ok_and(|described| described.progress.is_some_and(|progress| progress.is_done))
    }

    async fn reassign(&self) -> Result<(), Failure> {
        let partitions = self.shared.load.partitions();
        let partition = self.chance.pick(&partitions);
        let (topic, index) = (&partition.topic, partition.partition.0);
        self.apply(any_assignment(self.shared, &self.chance, topic, index..index + 1, replicas_of(topic))).await
    }

    async fn change_replication_factor(&self) -> Result<(), Failure> {
        let replication_factor = *self.chance.pick(&[2, REPLICAS]);
        self.apply(Goal::Replication(ReplicationGoal {
            topic: TWO_REPLICAS.to_owned(),
            replication_factor,
            ..Default::default()
        }))
        .await
    }

    async fn apply(&self, goal: Goal) -> Result<(), Failure> {
        let plan = within(self.admin().plan_reassignment(goal)).await?.plan;
        let request = ApplyReassignmentRequest { plan, validate_only: false };
        within(self.admin().apply_reassignment(request)).await.map(drop)
    }

    async fn cancel(&self) -> Result<(), Failure> {
        let request = CancelReassignmentsRequest { all: true, ..CancelReassignmentsRequest::default() };
        within(self.admin().cancel_reassignments(request)).await.map(drop)
    }

    /// Drains a node, then either removes it or makes it active again. The simulator restarts a removed node
    /// with an empty disk.
    async fn replace(&self, node: u64) -> Result<(), Failure> {
        let drained = self.mode(node, NodeMode::Draining).await;
        if drained.is_ok() && self.chance.one_in(2) {
            let request = RemoveNodeRequest { node_id: node, ..RemoveNodeRequest::default() };
            within(self.admin().remove_node(request)).await?;
            // The node will rejoin as a new, active member.
            return Ok(());
        }
        self.mode(node, NodeMode::Active).await?;
        drained
    }

    async fn end(&self) -> Result<(), Failure> {
        for node in 1..=self.shared.load.nodes {
            let request = SetNodeModeRequest { node_id: node, mode: NodeMode::Active.into() };
            within(self.admin().set_node_mode(request)).await?;
        }
        let moves = within(self.admin().list_reassignments()).await?.reassignments.len();
        match moves {
            0 => Ok(()),
            _ => Err(format!("{moves} moves are under way").into()),
        }
    }
}

/// Assigns partitions to random nodes.
pub(super) fn any_assignment(
    shared: &Shared,
    chance: &SeededRandom,
    topic: &str,
    partitions: Range<u32>,
    replicas: u32,
) -> Goal {
    let assign = |partition| {
        let mut nodes: Vec<u64> = (1..=shared.load.nodes).collect();
        let replica_node_ids =
            (0..replicas).map(|_| nodes.remove(chance.below(nodes.len() as u64) as usize)).collect();
        PartitionAssignment {
            topic: topic.to_owned(),
            partition,
            replica_node_ids,
            ..PartitionAssignment::default()
        }
    };
    Goal::Assignment(AssignmentGoal { partitions: partitions.map(assign).collect() })
}

async fn within<T>(call: impl Future<Output = Result<T, ClientError>>) -> Result<T, Failure> {
    Ok(timeout(CALL_TIMEOUT, call).await??)
}
