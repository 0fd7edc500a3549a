//! Decides when to raise the cluster's feature level. A higher level enables features that older versions do
//! not support.

use highwater_controller::{MetadataCommand, MetadataImage};

use crate::cluster::Cluster;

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
