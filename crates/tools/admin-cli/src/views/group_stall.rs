//! A consumer group that makes no progress in a partition, as its coordinator has noticed.

use std::time::Duration;

use highwater_cli::output::{Cell, Tone, counted, span};
use highwater_client::GroupStall;
use serde::Serialize;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(crate) struct StallView {
    duration_ms: u64,
    restarts: u32,
    is_crash_loop: bool,
}

impl From<GroupStall> for StallView {
    fn from(stall: GroupStall) -> Self {
        let duration_ms = stall.duration.as_millis().try_into().unwrap_or(u64::MAX);
        Self { duration_ms, restarts: stall.restarts, is_crash_loop: stall.is_crash_loop }
    }
}

impl StallView {
    /// Orders stalls by how serious they are.
    pub(super) fn severity(self) -> (bool, u64) {
        (self.is_crash_loop, self.duration_ms)
    }

    /// Returns an empty cell for a group or a partition without a stall.
    pub(crate) fn cell(stall: Option<Self>) -> Cell {
        Cell::toned(stall.map(Self::summary).unwrap_or_default(), Some(Tone::Bad))
    }

    fn summary(self) -> String {
        let duration = span(Duration::from_millis(self.duration_ms));
        match self.is_crash_loop {
            true => format!("crashing for {duration}, {}", counted(self.restarts.into(), "restart")),
            false => format!("stuck for {duration}"),
        }
    }
}
