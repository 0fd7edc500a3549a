//! Decides whether a node may join the cluster, or return to it after a restart.

use highwater_types::ClusterId;
use highwater_types::limits::NODES_PER_CLUSTER_MAX;

use super::remove_node::retire;
use super::{Decision, Effect};
use crate::cluster::{ClusterRecord, FeatureLevel};
use crate::delta::MetadataChange;
use crate::error::MetadataError;
use crate::image::MetadataImage;
use crate::node::{NodeRecord, NodeRegistration};
use crate::response::Outcome;

/// Registers a node or updates its registration.
pub(super) fn register(
    image: &MetadataImage,
    cluster: &ClusterRecord,
    claimed: ClusterId,
    said: &NodeRegistration,
) -> Result<Decision, MetadataError> {
    if claimed != cluster.id {
        return Err(MetadataError::OtherCluster { claimed, actual: cluster.id });
    }
    if said.id.0 == 0 {
        return Err(MetadataError::NodeIdZero);
    }
    if said.feature_level_newest < cluster.feature_level {
        return Err(MetadataError::NodeTooOld {
            node: said.id,
            newest: said.feature_level_newest,
            required: cluster.feature_level,
        });
    }
    let node = said.id;
    if let Some(gone) = image.retired().find(node, said.incarnation) {
        let (incarnation, at) = (gone.incarnation, gone.at);
        let current = image.node(node).map(|known| known.incarnation);
        return Err(MetadataError::IncarnationRetired { node, incarnation, at, current });
    }
    match image.node(node) {
        Some(known) if known.says_the_same(said) => Ok(Decision::unchanged(Outcome::Done)),
        Some(known) if known.incarnation == said.incarnation => {
            let (effect, change) = (Effect::Node(known.updated(said)), MetadataChange::NodeChanged(node));
            Ok(Decision::change(Outcome::Done, effect, change))
        }
        Some(known) => {
            cluster.require(FeatureLevel::SEVERAL_NODES)?;
            let mut effects = vec![Effect::Node(known.updated(said))];
            let mut changes = vec![MetadataChange::NodeReborn(node)];
            retire(image, known, false, said.registered_at, &mut effects, &mut changes);
            Ok(Decision::done(effects, changes))
        }
        None if image.nodes().len() >= NODES_PER_CLUSTER_MAX => {
            Err(MetadataError::TooManyNodes { node, max: NODES_PER_CLUSTER_MAX })
        }
        None => {
            let (effect, change) = (Effect::Node(NodeRecord::new(said)), MetadataChange::NodeChanged(node));
            Ok(Decision::change(Outcome::Done, effect, change))
        }
    }
}
