//! Remembers which log ends this node has reported to the coordinators of share groups. When a log grows, only
//! one of the sessions that read it reports this. Without this rule, every new record would cause a call for each
//! waiting client.

use std::collections::BTreeMap;

use highwater_consumer_groups::GroupName;
use highwater_consumer_groups::share::PartitionLog;
use highwater_types::{LeaderEpoch, Offset, PartitionId};
use parking_lot::Mutex;

/// Maximum number of remembered logs. At this limit, all are forgotten, which only causes more reports.
const LOGS_MAX: usize = 100_000;

/// A log's end, and its leader epoch then. In a new epoch, the log can be shorter.
type LogEnd = (Option<LeaderEpoch>, Offset);

/// Log ends that were reported to the current coordinators.
#[derive(Debug, Default)]
pub(crate) struct ReportedLogs(Mutex<BTreeMap<(GroupName, PartitionId), LogEnd>>);

/// The task of reporting a log's end. If the claim is dropped before the report is confirmed, the next session
/// reports the end instead.
#[must_use]
pub(super) struct Claim<'a> {
    reported: &'a ReportedLogs,
    log: Option<(GroupName, PartitionId)>,
}

impl ReportedLogs {
    /// Returns a claim if the caller must report the end of this log.
    pub(super) fn claim(&self, group: &GroupName, log: PartitionLog) -> Option<Claim<'_>> {
        let mut reported = self.0.lock();
        if reported.len() >= LOGS_MAX {
            reported.clear();
        }
        let (claimed, end) = ((group.clone(), log.partition), (log.epoch, log.end));
        if reported.get(&claimed).is_some_and(|known| *known >= end) {
            return None;
        }
        reported.insert(claimed.clone(), end);
        Some(Claim { reported: self, log: Some(claimed) })
    }

    /// Forgets the end of a log, because a new coordinator may not know it.
    pub(super) fn forget(&self, group: &GroupName, partition: PartitionId) {
        self.0.lock().remove(&(group.clone(), partition));
    }
}

impl Claim<'_> {
    /// Records that the coordinator knows the log's end.
    pub(super) fn confirm(mut self) {
        self.log = None;
    }
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        if let Some(log) = self.log.take() {
            self.reported.0.lock().remove(&log);
        }
    }
}
