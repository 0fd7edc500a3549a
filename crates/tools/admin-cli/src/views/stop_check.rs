//! Whether a node may stop, and what would lose its majority.

use std::collections::BTreeMap;

use highwater_cli::output::{counted, name_list};
use highwater_client::v1;
use serde::Serialize;

use super::plan::StuckView;

/// Maximum number of stuck partitions named in one line of an error message. The rest are only counted.
const STUCK_NAMED_MAX: usize = 5;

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
    /// Returns the summary, followed by a line for each reason.
    pub(crate) fn dangers(&self) -> String {
        let metadata = self.metadata_reason.as_ref().map(|reason| format!("\n  the metadata: {reason}"));
        self.summary() + &stuck_lines(&self.endangered) + &metadata.unwrap_or_default()
    }

    /// Says on a single line what would lose its majority.
    pub(crate) fn summary(&self) -> String {
        let partitions =
            (self.endangered_count > 0).then(|| counted(self.endangered_count.into(), "partition"));
        let metadata = self.metadata_reason.as_ref().map(|_| "the cluster's metadata".to_owned());
        let endangered: Vec<String> = partitions.into_iter().chain(metadata).collect();
        format!("{} would be left without a majority", endangered.join(" and "))
    }
}

/// Formats a line for each reason, with the partitions that are stuck because of it.
pub(crate) fn stuck_lines(stuck: &[StuckView]) -> String {
    let mut by_reason: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for stuck in stuck {
        by_reason.entry(&stuck.reason).or_default().push(stuck.name());
    }
    let line = |(reason, names): (&str, Vec<String>)| {
        format!("\n  {}: {reason}", name_list(&names, names.len(), STUCK_NAMED_MAX))
    };
    by_reason.into_iter().map(line).collect()
}
