//! Work remaining before a node's new mode takes effect.

use highwater_cli::output::{counted, name_list};
use highwater_client::v1;
use serde::Serialize;

use super::plan::StuckView;
use super::reassignment::ReassignmentView;
use super::replica::total_lag;

/// Maximum number of partitions named in a message. The rest are only counted.
const NAMED_MAX: usize = 5;

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(crate) struct NodeProgress {
    pub(crate) is_done: bool,
    pub(crate) leaders_left: u32,
    pub(crate) replicas_left: u32,
    /// Whether the node still has to transfer the leadership of the metadata group.
    pub(crate) is_metadata_leader_left: bool,
    /// Whether another node still has to replace this node as a voter in the metadata group.
    pub(crate) is_metadata_vote_left: bool,
    /// Number of partitions that have this node as their preferred leader but are led by another node.
    pub(crate) leaders_awaited: u32,
    /// First few moves to or from the node.
    pub(crate) moves: Vec<ReassignmentView>,
    /// First few partitions that cannot be moved without the operator's help.
    pub(crate) stuck: Vec<StuckView>,
    /// Number of partitions whose only replica is on this node. They are unavailable while the node is down.
    pub(crate) unavailable_meanwhile: u32,
}

impl From<v1::NodeProgress> for NodeProgress {
    fn from(progress: v1::NodeProgress) -> Self {
        Self {
            is_done: progress.is_done,
            leaders_left: progress.leaders_left,
            replicas_left: progress.replicas_left,
            is_metadata_leader_left: progress.is_metadata_leader_left,
            is_metadata_vote_left: progress.is_metadata_vote_left,
            leaders_awaited: progress.leaders_awaited,
            moves: progress.moves.into_iter().map(ReassignmentView::from).collect(),
            stuck: progress.stuck.into_iter().map(StuckView::from).collect(),
            unavailable_meanwhile: progress.unavailable_meanwhile,
        }
    }
}

impl NodeProgress {
    /// Summarizes the remaining work on a single line.
    pub(crate) fn summary(&self) -> String {
        let counts = [(self.replicas_left, "replica"), (self.leaders_left, "leader")];
        let mut left: Vec<String> = counts
            .iter()
            .filter(|(count, _)| *count > 0)
            .map(|(count, one)| counted((*count).into(), one))
            .collect();
        left.extend(self.is_metadata_leader_left.then(|| "the metadata leader".to_owned()));
        left.extend(self.is_metadata_vote_left.then(|| "its metadata vote".to_owned()));
        let mut text = match (left.is_empty(), self.leaders_awaited) {
            (false, _) => format!("{} to move", left.join(", ")),
            (true, 0) if self.is_done => "nothing left".to_owned(),
            (true, 0) => "nearly done".to_owned(),
            (true, awaited) => format!("{} to move back", counted(awaited.into(), "leader")),
        };
        if !self.moves.is_empty() {
            text.push_str(&format!("; moving {}", counted(self.moves.len() as u64, "partition")));
            if let Some(moved) = self.moves.iter().find(|moved| !total_lag(&moved.replicas).is_empty()) {
                text.push_str(&format!(", {} is {} behind", moved.name(), moved.behind()));
            }
        }
        if let Some(unavailable) = self.unavailable() {
            text.push_str(&format!("; {unavailable}"));
        } else if !self.stuck.is_empty() {
            text.push_str(&format!("; {} cannot move", counted(self.stuck.len() as u64, "partition")));
        }
        text
    }

    /// Describes the partitions that are unavailable while the node is down. Returns `None` if there are
    /// none.
    pub(crate) fn unavailable(&self) -> Option<String> {
        let count = self.unavailable_meanwhile;
        if count == 0 {
            return None;
        }
        let named: Vec<String> = self.stuck.iter().take(NAMED_MAX).map(StuckView::name).collect();
        let listed = name_list(&named, usize::try_from(count).unwrap_or(usize::MAX), NAMED_MAX);
        let (is, it) = if count == 1 { ("is", "it") } else { ("are", "them") };
        Some(format!(
            "{} {is} unavailable while the node is down, because it has the only replica of {it}: {listed}",
            counted(count.into(), "partition")
        ))
    }

    pub(crate) fn is_stuck(&self) -> bool {
        !self.is_done && !self.stuck.is_empty() && self.moves.is_empty()
    }
}
