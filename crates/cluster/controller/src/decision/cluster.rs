//! Commands that affect the entire cluster: creation, recovery and feature level.

use std::sync::Arc;

use highwater_types::ClusterId;

use super::{Decision, Effect, settings};
use crate::BackupRecords;
use crate::cluster::{ClusterRecord, FeatureLevel, RECOVERIES_MAX, Recovery};
use crate::delta::MetadataChange;
use crate::error::MetadataError;
use crate::image::MetadataImage;
use crate::response::Outcome;

/// Creates the cluster. Does nothing if this cluster already exists.
pub(super) fn born(image: &MetadataImage, born: ClusterRecord) -> Result<Decision, MetadataError> {
    if !born.feature_level.is_supported() {
        return Err(MetadataError::UnknownFeatureLevel { level: born.feature_level });
    }
    match image.cluster() {
        None => {
            // Only a new cluster starts with the balancer. In an upgraded one, replicas stay where they are.
            let balancing = (born.feature_level >= FeatureLevel::SELF_CARE).then(settings::with_balancing);
            let (effects, changes) =
                [(Effect::Cluster(born), MetadataChange::ClusterBorn)].into_iter().chain(balancing).unzip();
            Ok(Decision::done(effects, changes))
        }
        Some(cluster) if cluster.id == born.id => Ok(Decision::unchanged(Outcome::Done)),
        Some(cluster) => Err(MetadataError::OtherCluster { claimed: born.id, actual: cluster.id }),
    }
}

/// Adds a recovery to the cluster record and sets the new cluster id. If an interrupted recovery is repeated,
/// it is recorded only once.
pub(super) fn recovered(
    image: &MetadataImage,
    cluster: &ClusterRecord,
    recovery: Recovery,
    id: ClusterId,
) -> Result<Decision, MetadataError> {
    if cluster.id == id {
        return Ok(Decision::unchanged(Outcome::Done));
    }
    if cluster.id != recovery.was {
        return Err(MetadataError::OtherCluster { claimed: recovery.was, actual: cluster.id });
    }
    let mut recoveries = cluster.recoveries.clone();
    if recoveries.len() >= RECOVERIES_MAX {
        recoveries.remove(0);
    }
    recoveries.push(recovery);
    let after = ClusterRecord { id, recoveries, ..cluster.clone() };
    // The new id has a new folder in the bucket. Nothing is ever deleted from the old one (B6).
    let records = BackupRecords { borrows_since: Some(image.version().next()), ..BackupRecords::default() };
    let backup = (**image.backup() != BackupRecords::default())
        .then(|| (Effect::Backup(Arc::new(records)), MetadataChange::BackupChanged));
    let (effects, changes) =
        [(Effect::Cluster(after), MetadataChange::ClusterRecovered)].into_iter().chain(backup).unzip();
    Ok(Decision::done(effects, changes))
}

/// Raises the feature level if every registered node supports the new one. Does not check whether this build
/// supports the new level, because nodes with different builds must reach the same decision.
pub(super) fn raise(
    image: &MetadataImage,
    cluster: &ClusterRecord,
    level: FeatureLevel,
) -> Result<Decision, MetadataError> {
    let current = cluster.feature_level;
    if level == current {
        return Ok(Decision::unchanged(Outcome::Done));
    }
    if level < current {
        return Err(MetadataError::FeatureLevelLowered { requested: level, current });
    }
    let too_old = image.nodes().filter(|node| node.feature_level_newest < level);
    let nodes: Vec<_> = too_old.map(|node| (node.id, node.feature_level_newest)).collect();
    if !nodes.is_empty() {
        return Err(MetadataError::NodesTooOld { level, nodes });
    }
    let raised = ClusterRecord { feature_level: level, ..cluster.clone() };
    // Only an upgraded cluster stores a mapping, so that no reset of the settings can bring `LEGACY` back.
    let gains_identities = current < FeatureLevel::IDENTITIES && level >= FeatureLevel::IDENTITIES;
    let mapping = gains_identities.then(|| settings::replace(image.settings().with_legacy_mapping()));
    let (effects, changes) =
        [(Effect::Cluster(raised), MetadataChange::FeatureLevelRaised)].into_iter().chain(mapping).unzip();
    Ok(Decision::done(effects, changes))
}
