//! Reports the progress of a starting node to other nodes, and lets them assign it to a cluster. The node
//! responds to `Identify` requests. If it has no data, it also accepts a cluster assignment (`Birth`).
//!
//! Invariants:
//! - Each process generates a random id for the cluster that it would bootstrap, so no two processes bootstrap
//!   clusters with the same id.
//! - A node bootstraps a cluster only if it is assigned the id that it generated itself.
//! - An assignment is acknowledged only once it is durable. A node reports a cluster id only once that id is
//!   durable.

use std::sync::Arc;

use highwater_broker::{BrokerError, FEATURE_LEVEL_NEWEST};
use highwater_gateway::convert;
use highwater_peer::PROTOCOL_VERSIONS;
use highwater_proto::internal::v1;
use highwater_types::{ClusterId, ErrorCode, NodeId, Random};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use crate::config::NodeConfig;

/// Maximum number of assignments that can be queued while one is in progress.
const ASSIGNMENTS_WAITING_MAX: usize = 8;

/// Startup progress of the node, and the queue of cluster assignments.
pub(crate) struct Bootstrap {
    node: NodeId,
    /// The node's gRPC address for clients.
    address: String,
    process: u64,
    would_found: ClusterId,
    seeds: Vec<String>,
    accepts_assignment: bool,
    /// Whether this node is configured to bootstrap the cluster.
    founds: bool,
    stage: Mutex<Stage>,
    /// Why the cluster does not let this node join yet.
    obstacle: Mutex<Option<String>>,
    /// Address of the last node that has looked for this one as a member of its cluster.
    inviter: Mutex<Option<String>>,
    assignments: mpsc::Sender<PendingAssignment>,
}

/// Progress of a node's startup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    /// The node is opening its data directory.
    Opening,
    /// The node has no data and belongs to no cluster.
    WithoutCluster,
    /// The node belongs to a cluster.
    InCluster {
        cluster: ClusterId,
        /// Whether this node bootstrapped the cluster.
        founder: bool,
        /// Whether the node has already received some of the cluster's metadata.
        is_member: bool,
    },
}

/// The cluster that a node without data must join or bootstrap.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ClusterAssignment {
    pub(crate) cluster: ClusterId,
    /// True if the node must bootstrap the cluster, false if it must join the cluster.
    pub(crate) founds: bool,
    /// Addresses of other nodes in the cluster.
    pub(crate) seeds: Vec<String>,
}

/// A cluster assignment, and a channel to confirm that it is durable.
pub(crate) struct PendingAssignment {
    pub(crate) assignment: ClusterAssignment,
    pub(crate) done: oneshot::Sender<()>,
}

impl Bootstrap {
    /// Creates the state of a starting node, initially [`Stage::Opening`], and the queue of cluster
    /// assignments. `address` is the node's address for clients.
    pub(crate) fn new(
        config: &NodeConfig,
        address: String,
        random: &dyn Random,
    ) -> (Arc<Self>, mpsc::Receiver<PendingAssignment>) {
        let (assignments, receiver) = mpsc::channel(ASSIGNMENTS_WAITING_MAX);
        let bootstrap = Self {
            node: config.node,
            address,
            process: random.next_u64(),
            would_found: ClusterId::draw(random),
            seeds: config.addresses_to_join(),
            accepts_assignment: config.first_voters.is_empty(),
            founds: config.founds(),
            stage: Mutex::new(Stage::Opening),
            obstacle: Mutex::default(),
            inviter: Mutex::default(),
            assignments,
        };
        (Arc::new(bootstrap), receiver)
    }

    /// Returns the error for calls that require a fully started node.
    pub(crate) fn unavailable(&self) -> BrokerError {
        BrokerError::new(ErrorCode::Unavailable, self.unavailable_reason())
    }

    pub(crate) fn set_stage(&self, stage: Stage) {
        *self.stage.lock() = stage;
    }

    pub(crate) fn set_obstacle(&self, obstacle: Option<String>) {
        *self.obstacle.lock() = obstacle;
    }

    /// Ignores an invitation for the node that had this port before.
    pub(crate) fn receive_invitation(&self, v1::Invitation { node_id, address, seed }: v1::Invitation) {
        if node_id == self.node.0 && address == self.address {
            *self.inviter.lock() = Some(seed);
        }
    }

    pub(crate) fn inviter(&self) -> Option<String> {
        self.inviter.lock().clone()
    }

    /// Returns the response to `Identify`.
    pub(crate) fn response(&self) -> v1::IdentifyResponse {
        let stage = *self.stage.lock();
        let (cluster_id, founder, state) = match stage {
            Stage::Opening => (String::new(), false, v1::NodeState::Opening),
            Stage::WithoutCluster => (String::new(), false, v1::NodeState::Unborn),
            Stage::InCluster { cluster, founder, is_member: false } => {
                (cluster.to_string(), founder, v1::NodeState::Awaiting)
            }
            Stage::InCluster { cluster, founder, is_member: true } => {
                (cluster.to_string(), founder, v1::NodeState::Member)
            }
        };
        v1::IdentifyResponse {
            cluster_id,
            node_id: self.node.0,
            state: state.into(),
            founder,
            process: self.process,
            would_found: self.would_found.to_string(),
            seeds: self.seeds.clone(),
            peer_version_min: *PROTOCOL_VERSIONS.start(),
            peer_version_max: *PROTOCOL_VERSIONS.end(),
            feature_level_newest: FEATURE_LEVEL_NEWEST,
            server_version: env!("CARGO_PKG_VERSION").to_owned(),
        }
    }

    /// Explains why the node is not serving yet, and what the operator can do about it.
    pub(crate) fn unavailable_reason(&self) -> String {
        if let Some(obstacle) = self.obstacle.lock().clone() {
            return obstacle;
        }
        let (node, address) = (self.node, &self.address);
        match *self.stage.lock() {
            Stage::Opening | Stage::InCluster { is_member: true, .. } => self.opening(),
            Stage::WithoutCluster if self.founds => {
                let others = self.seeds.join(", ");
                format!(
                    "node {node} waits for {others}. If none of them belongs to a cluster, it founds one; \
                     otherwise, it joins theirs. Are they running?"
                )
            }
            Stage::WithoutCluster if !self.accepts_assignment => {
                let voters = self.seeds.join(", ");
                format!(
                    "node {node} waits for the first voters of its configuration to found the cluster. Are \
                     {voters} running?"
                )
            }
            Stage::WithoutCluster => {
                let found = format!("`highwater cluster init --server {address}`");
                match self.seeds.join(", ") {
                    seeds if seeds.is_empty() => {
                        format!("node {node} belongs to no cluster yet. Found one with {found}")
                    }
                    seeds => format!(
                        "node {node} belongs to no cluster yet. It joins the cluster of its seeds ({seeds}) once \
                         one of them responds. If they have none either, found one with {found}"
                    ),
                }
            }
            Stage::InCluster { cluster, is_member: false, .. } => format!(
                "node {node} waits for the other nodes of cluster {cluster} to add it. Are they running? If \
                 `highwater cluster init` was interrupted, run it again"
            ),
        }
    }

    /// Assigns the node to a cluster. On success, the assignment is durable.
    ///
    /// # Errors
    /// Returns an error if the node already belongs to another cluster, does not accept assignments, or is
    /// starting or shutting down.
    pub(crate) async fn assign_cluster(&self, request: v1::BirthRequest) -> Result<(), BrokerError> {
        let cluster = convert::cluster_id(&request.cluster_id)?;
        loop {
            match *self.stage.lock() {
                Stage::InCluster { cluster: own, .. } if own == cluster => return Ok(()),
                Stage::InCluster { cluster: own, .. } => {
                    return Err(BrokerError::invalid_request(format!(
                        "node {} already belongs to cluster {own}, not to {cluster}. Is somebody else founding \
                         a cluster at the same time?",
                        self.node
                    )));
                }
                Stage::Opening => {
                    return Err(BrokerError::new(ErrorCode::Unavailable, self.opening()));
                }
                Stage::WithoutCluster => self.check(&request, cluster)?,
            }
            let (done, is_done) = oneshot::channel();
            let assignment =
                ClusterAssignment { cluster, founds: request.founds, seeds: request.addresses.clone() };
            let stopped = || BrokerError::new(ErrorCode::Unavailable, "the node is stopping");
            match self.assignments.send(PendingAssignment { assignment, done }).await {
                Ok(()) => match is_done.await {
                    Ok(()) => return Ok(()),
                    // The assignment was dropped. If the node still belongs to no cluster, it is shutting down.
                    // Otherwise, another assignment completed first.
                    Err(_) if *self.stage.lock() == Stage::WithoutCluster => return Err(stopped()),
                    Err(_) => {}
                },
                Err(_) if *self.stage.lock() == Stage::WithoutCluster => return Err(stopped()),
                Err(_) => {}
            }
        }
    }

    fn opening(&self) -> String {
        format!("node {} is starting; try again", self.node)
    }

    fn check(&self, request: &v1::BirthRequest, cluster: ClusterId) -> Result<(), BrokerError> {
        let refused = |message: String| Err(BrokerError::invalid_request(message));
        if request.node_id != self.node.0 || request.process != self.process {
            let (node, meant) = (self.node, request.node_id);
            return refused(format!(
                "this is node {node}, not the process of node {meant} that answered before. Run the command \
                 again"
            ));
        }
        if !self.accepts_assignment {
            return refused(format!(
                "the configuration of node {} names first voters. They found its cluster, so `highwater \
                 cluster init` cannot",
                self.node
            ));
        }
        if request.founds && cluster != self.would_found {
            let (node, would_found) = (self.node, self.would_found);
            return refused(format!("node {node} would found cluster {would_found}, not {cluster}"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use highwater_types::SystemRandom;

    use super::*;

    fn birth_request(bootstrap: &Bootstrap, cluster: ClusterId, founds: bool) -> v1::BirthRequest {
        let said = bootstrap.response();
        v1::BirthRequest {
            node_id: said.node_id,
            process: said.process,
            cluster_id: cluster.to_string(),
            founds,
            addresses: vec!["a:1".to_owned()],
        }
    }

    fn unborn() -> (Arc<Bootstrap>, mpsc::Receiver<PendingAssignment>) {
        let config = NodeConfig { awaits_init: true, ..NodeConfig::local("nowhere".into()) };
        let (bootstrap, assignments) = Bootstrap::new(&config, "a:7400".to_owned(), &SystemRandom);
        bootstrap.set_stage(Stage::WithoutCluster);
        (bootstrap, assignments)
    }

    #[tokio::test]
    async fn the_second_of_two_concurrent_assignments_is_refused() {
        let (bootstrap, mut assignments) = unborn();
        let [first, second] = [ClusterId::draw(&SystemRandom), ClusterId::draw(&SystemRandom)];
        let [one, other] = [first, second].map(|cluster| {
            let bootstrap = Arc::clone(&bootstrap);
            tokio::spawn(
                async move { bootstrap.assign_cluster(birth_request(&bootstrap, cluster, false)).await },
            )
        });
        let taken = assignments.recv().await.expect("one assignment");
        let cluster = taken.assignment.cluster;
        bootstrap.set_stage(Stage::InCluster { cluster, founder: false, is_member: false });
        // Ignore a failed send, because the caller might have stopped waiting.
        let _ = taken.done.send(());
        drop(assignments);
        let outcomes = [one.await.expect("answered"), other.await.expect("answered")];
        let refused: Vec<_> = outcomes.iter().filter_map(|outcome| outcome.as_ref().err()).collect();
        assert_eq!(refused.len(), 1, "{outcomes:?}");
        assert!(refused[0].to_string().contains(&cluster.to_string()), "{}", refused[0]);
        bootstrap.assign_cluster(birth_request(&bootstrap, cluster, false)).await.expect("the same again");
    }

    #[tokio::test]
    async fn an_assignment_must_match_this_process_and_its_cluster_id() {
        let (bootstrap, _orders) = unborn();
        let other = ClusterId::draw(&SystemRandom);
        let refused =
            bootstrap.assign_cluster(birth_request(&bootstrap, other, true)).await.expect_err("another's");
        assert!(refused.to_string().contains("would found"), "{refused}");
        let mut late = birth_request(&bootstrap, other, false);
        late.process += 1;
        let refused = bootstrap.assign_cluster(late).await.expect_err("the process that was asked is gone");
        assert!(refused.to_string().contains("Run the command again"), "{refused}");
    }

    #[test]
    fn a_node_without_a_cluster_tells_how_to_found_one() {
        let (bootstrap, _orders) = unborn();
        let why = bootstrap.unavailable_reason();
        assert!(why.contains("`highwater cluster init --server a:7400`"), "{why}");
    }
}
