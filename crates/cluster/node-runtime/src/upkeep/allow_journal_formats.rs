//! Lets the store use a format once the feature level rules out a return to a build that cannot read it.

use std::sync::Arc;

use highwater_consensus::RaftHost;
use highwater_controller::FeatureLevel;

use crate::cluster::Cluster;

pub(super) async fn allow_journal_formats(cluster: Arc<Cluster>, host: Arc<RaftHost>) {
    let mut images = cluster.watch();
    if images.wait_for(|image| image.has_level(FeatureLevel::JOURNAL_COMPRESSION)).await.is_ok() {
        host.store().allow_journal_compression();
    }
    if images.wait_for(|image| image.has_level(FeatureLevel::DIRECT_WRITES)).await.is_ok() {
        host.store().allow_direct_writes();
    }
    if images.wait_for(|image| image.has_level(FeatureLevel::CHECKPOINT_COMPRESSION)).await.is_ok() {
        host.store().allow_checkpoint_compression();
    }
}
