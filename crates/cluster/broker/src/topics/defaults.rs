//! Decides how many partitions and replicas a topic gets if the request does not specify them.

use highwater_controller::{MetadataImage, NodeMode};

use super::Topics;
use crate::options::BrokerOptions;

/// Upper limit for the default replication factor.
const DEFAULT_REPLICATION_FACTOR_MAX: u32 = 3;

/// Defaults for topic creation.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TopicDefaults {
    pub(super) partitions: u32,
    /// `None` means the number of nodes, up to [`DEFAULT_REPLICATION_FACTOR_MAX`].
    replication_factor: Option<u32>,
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
}

/// Returns the replication factor to use if neither the request nor the node's settings specify one: the number
/// of nodes that are not draining, up to [`DEFAULT_REPLICATION_FACTOR_MAX`]. With three replicas, a partition
/// stays available if one node fails.
fn default_replication_factor(image: &MetadataImage) -> u32 {
    let usable = image.nodes().filter(|node| node.mode != NodeMode::Draining).count();
    u32::try_from(usable).unwrap_or(u32::MAX).clamp(1, DEFAULT_REPLICATION_FACTOR_MAX)
}
