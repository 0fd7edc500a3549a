//! Decides when to raise the cluster's feature level.

use highwater_controller::{FeatureLevel, MetadataCommand, MetadataImage, NodeRecord, NodeRegistration};

use crate::cluster::Cluster;
use crate::error::BrokerError;

/// Raises a cluster that an old release has left to [`FeatureLevel::OLDEST_SERVED`], even if some nodes are down.
///
/// This node leads the metadata, so a majority has a build with that level. The others cannot connect until they have one
/// too, which is why they can be registered as if they had. Unlike a new command, this is safe beside the last release.
pub(super) async fn raise_old_cluster(cluster: &Cluster, image: &MetadataImage) -> Result<(), BrokerError> {
    let (Some(record), level) = (image.cluster(), FeatureLevel::OLDEST_SERVED) else { return Ok(()) };
    for known in image.nodes().filter(|node| node.feature_level_newest < level) {
        let NodeRecord { id, incarnation, addresses, rack, registered_at, .. } = known.clone();
        let node =
            NodeRegistration { id, incarnation, addresses, rack, feature_level_newest: level, registered_at };
        cluster.propose(&MetadataCommand::RegisterNode { cluster: record.id, node }).await?;
    }
    cluster.propose(&MetadataCommand::RaiseFeatureLevel { level }).await?;
    tracing::info!(from = %record.feature_level, to = %level, "raised the feature level of an old release's cluster");
    Ok(())
}

/// Raises the feature level to the newest one supported by every node. A node that holds the level has registered
/// as if it supported no newer one.
pub(super) async fn raise_feature_level(cluster: &Cluster, image: &MetadataImage) {
    let Some(record) = image.cluster() else { return };
    let supported = image.nodes().map(|node| node.feature_level_newest).min();
    // The image may still have the registration of this node's previous process, with another build or no hold.
    let Some(level) = supported.map(|level| level.min(cluster.feature_level_max())) else { return };
    if level > record.feature_level {
        match cluster.propose(&MetadataCommand::RaiseFeatureLevel { level }).await {
            Ok(_) => tracing::info!(%level, "raised the feature level: every node supports it"),
            Err(error) => tracing::warn!(%level, %error, "the feature level could not be raised"),
        }
    }
}
