//! Queries the configured seeds and initial voters to find the cluster for a node without data. If none of them is a
//! member, it also asks a node that has invited this one.
//!
//! Even the node that is configured to bootstrap the cluster queries them first. It might have bootstrapped the
//! cluster before its disk was erased. Invariant: this node bootstraps a cluster only if all other nodes report
//! in the same round that they belong to none. A node that does not respond might already belong to one.

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use highwater_proto::internal::v1;
use highwater_storage::directory::DirectoryOptions;
use highwater_types::ClusterId;
use tokio::time::sleep;

use super::{ATTEMPTS_PER_LOG_LINE, SEED_RETRY_INTERVAL};
use crate::bootstrap::Bootstrap;
use crate::cluster_client::{Channels, identify};
use crate::config::NodeConfig;

/// Asks the configured nodes which cluster they belong to.
pub(super) struct SeedDiscovery<'a> {
    pub(super) config: &'a NodeConfig,
    pub(super) channels: &'a Channels,
    pub(super) bootstrap: &'a Bootstrap,
}

/// Response from one node.
enum SeedAnswer {
    /// The node is a member of this cluster.
    Member(ClusterId),
    /// The node belongs to no cluster.
    NoCluster,
    /// The node did not respond, or its response is unusable. Contains the reason.
    NoAnswer(String),
}

impl SeedDiscovery<'_> {
    /// Queries the other nodes repeatedly until the cluster is known. Returns the options for the data directory,
    /// which name no cluster if this node must bootstrap one.
    pub(super) async fn run(&self) -> DirectoryOptions {
        let addresses = self.config.addresses_to_join();
        let options = |cluster| DirectoryOptions::new(self.config.node, cluster);
        let mut attempt = 0_u32;
        loop {
            let is_said = attempt.is_multiple_of(ATTEMPTS_PER_LOG_LINE);
            let asked = addresses.iter().map(|address| async move { (address, self.ask(address).await) });
            let mut answers: FuturesUnordered<_> = asked.collect();
            let mut free = 0;
            while let Some((address, said)) = answers.next().await {
                match said {
                    SeedAnswer::Member(cluster) => {
                        tracing::info!(%cluster, address, "joining a cluster");
                        return options(Some(cluster));
                    }
                    SeedAnswer::NoCluster => {
                        free += 1;
                        if is_said {
                            tracing::info!(address, "a configured node has no cluster yet, either");
                        }
                    }
                    SeedAnswer::NoAnswer(reason) if is_said => {
                        tracing::info!(address, reason, "waiting for a node of the cluster");
                    }
                    SeedAnswer::NoAnswer(_) => {}
                }
            }
            if let Some(address) = self.bootstrap.inviter()
                && let SeedAnswer::Member(cluster) = self.ask(&address).await
            {
                tracing::info!(%cluster, address, "joining the cluster that has this node as a member");
                return DirectoryOptions { seeds: vec![address], ..options(Some(cluster)) };
            }
            if self.config.founds() && free == addresses.len() {
                tracing::info!(
                    "no other node of the configuration belongs to a cluster, so this node founds one"
                );
                return options(None);
            }
            attempt = attempt.wrapping_add(1);
            sleep(SEED_RETRY_INTERVAL).await;
        }
    }

    async fn ask(&self, address: &str) -> SeedAnswer {
        let answer = match identify(self.channels, address, None).await {
            Ok(answer) => answer,
            Err(error) => return SeedAnswer::NoAnswer(error.to_string()),
        };
        let node = answer.node_id;
        match answer.state() {
            // If this node's own address is among the seeds, this might be its own response.
            v1::NodeState::Unborn => SeedAnswer::NoCluster,
            v1::NodeState::Member => match answer.cluster_id.parse() {
                Ok(cluster) => SeedAnswer::Member(cluster),
                Err(_) => SeedAnswer::NoAnswer(format!(
                    "node {node} reports the cluster id '{}', which is invalid",
                    answer.cluster_id
                )),
            },
            v1::NodeState::Awaiting => SeedAnswer::NoAnswer(format!(
                "node {node} waits for the other nodes of cluster {} to add it; if none of them exists any \
                 more, delete its data directory",
                answer.cluster_id
            )),
            v1::NodeState::Opening | v1::NodeState::Unspecified => {
                SeedAnswer::NoAnswer(format!("node {node} is starting"))
            }
        }
    }
}
