//! Remembers for how long each node has been answering, or silent. Every node keeps this, so that the time does not start
//! again when another node becomes the metadata leader.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_types::{Gather as _, NodeId};
use parking_lot::Mutex;
use tokio::time::Instant;

/// Whether each node answers, and since when.
#[derive(Default)]
pub(crate) struct Presence(Mutex<BTreeMap<NodeId, (bool, Instant)>>);

impl Presence {
    /// Notes whether each node answers now, and forgets all other nodes.
    pub(crate) fn note(&self, nodes: impl Iterator<Item = (NodeId, bool)>) {
        let mut known = self.0.lock();
        let noted = nodes.map(|(node, answers)| {
            let unchanged = known.get(&node).copied().filter(|(answered, _)| *answered == answers);
            (node, unchanged.unwrap_or_else(|| (answers, Instant::now())))
        });
        *known = noted.gather();
    }

    /// Returns for how long a node has been answering, or silent if `answers` is false.
    pub(crate) fn since(&self, node: NodeId, answers: bool) -> Duration {
        let known = self.0.lock().get(&node).copied().filter(|(answered, _)| *answered == answers);
        known.map_or(Duration::ZERO, |(_, since)| since.elapsed())
    }
}
