//! Finds the cluster for a node without data. Whichever of these events happens first decides:
//!
//! - Another configured node, or one that has invited this node, reports that it belongs to a cluster. This node joins it.
//! - This node receives a cluster assignment from `highwater cluster init`.
//! - All other configured nodes report that they belong to no cluster, and this node is configured to bootstrap
//!   one.
//!
//! Invariant: a node bootstraps a cluster only if its configuration or an assignment tells it to, and never
//! bootstraps a second one.

use std::sync::Arc;

use highwater_broker::KnownNodes;
use highwater_storage::directory::DirectoryOptions;
use tokio::sync::{mpsc, oneshot};

use super::seed_discovery::SeedDiscovery;
use crate::bootstrap::{Bootstrap, ClusterAssignment, PendingAssignment, Stage};
use crate::cluster_client::Channels;
use crate::config::NodeConfig;
use crate::error::StartError;
use crate::http::{Health, Readiness};

/// Determines a node's cluster, and reports the progress to other nodes and in `/readyz`.
pub(super) struct ClusterJoin {
    bootstrap: Arc<Bootstrap>,
    readiness: Readiness,
    assignments: mpsc::Receiver<PendingAssignment>,
}

/// Options for creating the data directory.
pub(super) struct NewDirectory {
    pub(super) options: DirectoryOptions,
    /// Confirms the cluster assignment once the directory exists. `None` if the node received no assignment.
    pub(super) confirm: Option<oneshot::Sender<()>>,
}

impl ClusterJoin {
    pub(super) fn new(
        bootstrap: Arc<Bootstrap>,
        readiness: Readiness,
        assignments: mpsc::Receiver<PendingAssignment>,
    ) -> Self {
        Self { bootstrap, readiness, assignments }
    }

    /// Returns the state used to respond to `Identify` requests.
    pub(super) fn bootstrap(&self) -> Arc<Bootstrap> {
        Arc::clone(&self.bootstrap)
    }

    /// Updates the stage reported to other nodes and in `/readyz`.
    pub(super) fn set_stage(&mut self, stage: Stage) {
        self.bootstrap.set_stage(stage);
        if matches!(stage, Stage::InCluster { .. }) {
            // Reject all other assignments, because the node already belongs to a cluster. Their senders get an
            // error.
            self.assignments.close();
            while self.assignments.try_recv().is_ok() {}
        }
        let is_waiting =
            matches!(stage, Stage::WithoutCluster | Stage::InCluster { is_member: false, founder: false, .. });
        let waiting = is_waiting.then(|| Health::Waiting(self.bootstrap.unavailable_reason()));
        self.readiness.set(waiting.unwrap_or_default());
    }

    /// Tells clients and `/readyz` what the start waits for.
    pub(super) fn show_obstacle(&self, obstacle: Option<String>) {
        self.bootstrap.set_obstacle(obstacle);
        self.readiness.set(Health::Waiting(self.bootstrap.unavailable_reason()));
    }

    /// Runs `joining`. If the cluster lets the node wait, shows the reason to clients and in `/readyz`.
    pub(super) async fn showing_obstacles<T>(&self, known: &KnownNodes, joining: impl Future<Output = T>) -> T {
        let (mut joining, mut obstacles) = (std::pin::pin!(joining), known.obstacles());
        loop {
            tokio::select! {
                biased;
                joined = &mut joining => return joined,
                Ok(()) = obstacles.changed() => self.show_obstacle(obstacles.borrow_and_update().clone()),
            }
        }
    }

    /// Waits without a timeout until the node's cluster is known. Cluster assignments received after that are
    /// rejected. Fails at once if the other nodes would not accept this node's certificate.
    pub(super) async fn wait(
        &mut self,
        config: &NodeConfig,
        channels: &Channels,
    ) -> Result<NewDirectory, StartError> {
        self.set_stage(Stage::WithoutCluster);
        tracing::info!("{}", self.bootstrap.unavailable_reason());
        let seed_discovery = SeedDiscovery { config, channels, bootstrap: &self.bootstrap };
        Ok(tokio::select! {
            assigned = self.assignments.recv() => match assigned {
                Some(PendingAssignment { assignment: ClusterAssignment { cluster, founds, seeds }, done }) => {
                    tracing::info!(%cluster, founds, "this node was assigned to a cluster");
                    let identity = DirectoryOptions::new(config.node, Some(cluster));
                    let options = DirectoryOptions { founds_cluster: founds, seeds, ..identity };
                    NewDirectory { options, confirm: Some(done) }
                }
                // Unreachable, because `self.bootstrap` keeps the sender alive.
                None => std::future::pending().await,
            },
            options = seed_discovery.run() => NewDirectory { options, confirm: None },
        })
    }
}
