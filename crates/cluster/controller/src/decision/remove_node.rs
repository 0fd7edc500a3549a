//! Decides whether a node may be removed from the cluster.

use highwater_types::limits::REFUSAL_EXAMPLES_MAX;
use highwater_types::{Incarnation, NodeId, TimestampMs};

use super::{Decision, Effect, delete_topic, settings};
use crate::delta::MetadataChange;
use crate::error::MetadataError;
use crate::image::MetadataImage;
use crate::node::NodeRecord;
use crate::response::Outcome;
use crate::retired_incarnations::RetiredIncarnation;

/// Removes a node from the cluster unless a partition still references it.
pub(super) fn remove(
    image: &MetadataImage,
    node: NodeId,
    incarnation: Incarnation,
    counted_on: &[(NodeId, Incarnation)],
    at: TimestampMs,
) -> Result<Decision, MetadataError> {
    if image.retired().find(node, incarnation).is_some() {
        return Ok(Decision::unchanged(Outcome::Done));
    }
    let known = image.node(node).ok_or(MetadataError::UnknownNode { node })?;
    if known.incarnation != incarnation {
        return Err(MetadataError::OtherIncarnation { node, expected: incarnation, actual: known.incarnation });
    }
    let is_there = |(voter, life): &&(NodeId, Incarnation)| {
        image.node(*voter).is_some_and(|known| known.incarnation == *life)
    };
    if let Some((voter, _)) = counted_on.iter().find(|counted| !is_there(counted)) {
        return Err(MetadataError::VoterGone { node, voter: *voter });
    }
    let partitions = u32::try_from(image.held_by(node).count()).unwrap_or(u32::MAX);
    if partitions > 0 {
        let examples = image.held_by(node).take(REFUSAL_EXAMPLES_MAX);
        let examples = examples.map(|(topic, index)| (topic.name.clone(), index)).collect();
        return Err(MetadataError::NodeInUse { node, partitions, examples });
    }
    let mut effects = vec![Effect::NodeRemoved(node)];
    let mut changes = vec![MetadataChange::NodeRemoved(node)];
    retire(image, known, true, at, &mut effects, &mut changes);
    if let Some((effect, change)) = settings::without_node(image, node) {
        effects.push(effect);
        changes.push(change);
    }
    Ok(Decision::done(effects, changes))
}

/// Retires a node's current incarnation, so that the node can never rejoin with the same data directory. Also
/// removes the node from the holders of all deleted topics, because the node's data is gone.
pub(super) fn retire(
    image: &MetadataImage,
    known: &NodeRecord,
    is_removed: bool,
    at: TimestampMs,
    effects: &mut Vec<Effect>,
    changes: &mut Vec<MetadataChange>,
) {
    effects.push(Effect::Retired(RetiredIncarnation { node: known.id, incarnation: known.incarnation, at }));
    delete_topic::lost(image, known.id, is_removed, effects, changes);
}
