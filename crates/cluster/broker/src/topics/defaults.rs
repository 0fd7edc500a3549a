//! Decides how many partitions and replicas a topic gets if the request does not specify them.

use std::time::Duration;

use highwater_controller::{DEFAULT_REPLICAS, MetadataImage, NodeMode};
use highwater_node_runtime::error::BrokerError;
use highwater_node_runtime::options::BrokerOptions;
use highwater_types::ErrorCode;
use tokio::time::timeout;

use super::Topics;

/// Nodes that are started together join within this time, and clients wait longer for their answer.
const FIRST_VOTERS_WAIT: Duration = Duration::from_secs(10);

/// Defaults for topic creation.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TopicDefaults {
    pub(super) partitions: u32,
    /// `None` means the number of nodes, up to [`DEFAULT_REPLICAS`].
    pub(super) replication_factor: Option<u32>,
}

impl TopicDefaults {
    pub(crate) fn of(options: &BrokerOptions) -> Self {
        Self { partitions: options.default_partitions, replication_factor: options.default_replication_factor }
    }
}

impl Topics {
    /// Returns the replication factor for topics whose creation request does not specify one.
    pub fn default_replication_factor(&self) -> u32 {
        let configured = self.defaults.replication_factor;
        configured.unwrap_or_else(|| default_replication_factor(&self.cluster.image()))
    }

    /// Refuses a topic that needs first voters which have not joined yet. With the default replication factor, it would
    /// otherwise have too few replicas at first.
    pub(super) fn check_first_voters(&self, requested: Option<u32>) -> Result<(), BrokerError> {
        let image = self.cluster.image();
        let (joined, missing) = (image.nodes().count(), self.cluster.awaited_first_node(&image));
        let wanted = requested.or(self.defaults.replication_factor).unwrap_or(DEFAULT_REPLICAS);
        let Some(node) = missing.filter(|_| joined < wanted as usize) else { return Ok(()) };
        let message = format!(
            "{node} has not joined yet, and would get no replica: start it and try \
             again, or ask for a replication factor of {joined}"
        );
        Err(BrokerError::new(ErrorCode::Unavailable, message))
    }

    /// Gives [`Topics::check_first_voters`] some time to pass.
    pub(crate) async fn wait_for_first_voters(&self, requested: Option<u32>, wait_max: Option<Duration>) {
        let mut images = self.cluster.watch();
        let joined =
            async { while self.check_first_voters(requested).is_err() && images.changed().await.is_ok() {} };
        let wait = wait_max.map_or(FIRST_VOTERS_WAIT, |max| max.min(FIRST_VOTERS_WAIT));
        self.stopping.run_until_cancelled(timeout(wait, joined)).await;
    }
}

/// Returns the replication factor to use if neither the request nor the node's settings specify one: the number
/// of nodes that are not draining, up to [`DEFAULT_REPLICAS`].
fn default_replication_factor(image: &MetadataImage) -> u32 {
    let usable = image.nodes().filter(|node| node.mode != NodeMode::Draining).count();
    u32::try_from(usable).unwrap_or(u32::MAX).clamp(1, DEFAULT_REPLICAS)
}
