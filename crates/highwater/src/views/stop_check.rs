//! Whether a node may stop, and what would lose its majority.

use highwater_client::v1;
use serde::Serialize;

use super::plan::StuckView;
use crate::output::counted;

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct StopCheck {
    pub(crate) may_stop: bool,
    /// Number of partitions that would lose their majority.
    pub(crate) endangered_count: u32,
    /// The first few of them.
    pub(crate) endangered: Vec<StuckView>,
    /// Reason why the cluster's metadata would lose its majority.
    pub(crate) metadata_reason: Option<String>,
}

impl From<v1::StopCheck> for StopCheck {
    fn from(checked: v1::StopCheck) -> Self {
        Self {
            may_stop: checked.may_stop,
            endangered_count: checked.partition_count,
            endangered: checked.partitions.into_iter().map(StuckView::from).collect(),
            metadata_reason: Some(checked.metadata_reason).filter(|reason| !reason.is_empty()),
        }
    }
}

impl StopCheck {
    /// Says on a single line what would lose its majority.
    pub(crate) fn summary(&self) -> String {
        let partitions =
            (self.endangered_count > 0).then(|| counted(self.endangered_count.into(), "partition"));
        let metadata = self.metadata_reason.as_ref().map(|_| "the cluster's metadata".to_owned());
        let endangered: Vec<String> = partitions.into_iter().chain(metadata).collect();
        format!("{} would be left without a majority", endangered.join(" and "))
    }
}
