//! Changes what the cluster says about a node: its mode, its trouble, and whether it may be replaced.

use highwater_types::{Incarnation, NodeId, TimestampMs};

use super::{Decision, Effect};
use crate::delta::MetadataChange;
use crate::error::MetadataError;
use crate::image::MetadataImage;
use crate::node::{NodeMode, NodeRecord};
use crate::response::Outcome;

pub(super) fn set_mode(
    image: &MetadataImage,
    node: NodeId,
    mode: NodeMode,
    at: TimestampMs,
) -> Result<Decision, MetadataError> {
    let known = image.node(node).ok_or(MetadataError::UnknownNode { node })?;
    if known.mode == mode {
        return Ok(Decision::unchanged(Outcome::Done));
    }
    let changed = NodeRecord { mode, mode_since: Some(at), ..known.clone() };
    Ok(Decision::change(Outcome::Done, Effect::Node(changed), MetadataChange::NodeModeChanged(node)))
}

/// Changes something that concerns one data directory of a node.
pub(super) fn mark(
    image: &MetadataImage,
    node: NodeId,
    incarnation: Incarnation,
    change: impl FnOnce(&mut NodeRecord),
) -> Result<Decision, MetadataError> {
    let known = image.node(node).ok_or(MetadataError::UnknownNode { node })?;
    if known.incarnation != incarnation {
        return Err(MetadataError::OtherIncarnation { node, expected: incarnation, actual: known.incarnation });
    }
    let mut changed = known.clone();
    change(&mut changed);
    Ok(match changed == *known {
        true => Decision::unchanged(Outcome::Done),
        false => Decision::change(Outcome::Done, Effect::Node(changed), MetadataChange::NodeChanged(node)),
    })
}
