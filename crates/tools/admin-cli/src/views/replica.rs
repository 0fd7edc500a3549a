//! A replica of a partition, with its role, state and lag.

use std::time::Duration;

use highwater_cli::output::{Cell, Table, Tone, bytes, span};
use highwater_client::v1;
use serde::Serialize;

/// Role of a replica in its Raft group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
#[serde(rename_all = "snake_case")]
pub(crate) enum ReplicaRole {
    Voter,
    /// Receives entries but does not vote, because the replica is new or being removed.
    Learner,
    /// Not a member of the group yet.
    Missing,
    /// Unknown, because the group has no leader.
    Unknown,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(crate) struct OffsetRange {
    /// First offset in the range.
    pub(crate) start: i64,
    /// End of the range (exclusive).
    pub(crate) end: i64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(crate) struct ReplicaView {
    pub(crate) node_id: u64,
    pub(crate) role: ReplicaRole,
    pub(crate) is_leader: bool,
    pub(crate) is_in_sync: bool,
    pub(crate) is_reachable: bool,
    /// Whether the replica is removed at the end of the partition's current move.
    pub(crate) is_leaving: bool,
    pub(crate) lag_entries: Option<u64>,
    /// Approximate size of the missing entries.
    pub(crate) lag_bytes: Option<u64>,
    pub(crate) high_watermark: Option<i64>,
    /// Time since the replica's node was last heard from.
    pub(crate) last_seen_ms: Option<u64>,
    /// Description of the corruption and its repair.
    pub(crate) quarantine_reason: Option<String>,
    /// Offsets that the replica does not serve. Empty if the whole replica is out of service.
    pub(crate) quarantined_ranges: Vec<OffsetRange>,
}

impl From<v1::ReplicaDescription> for ReplicaView {
    fn from(replica: v1::ReplicaDescription) -> Self {
        let role = match replica.role() {
            v1::ReplicaRole::Voter => ReplicaRole::Voter,
            v1::ReplicaRole::Learner => ReplicaRole::Learner,
            v1::ReplicaRole::Missing => ReplicaRole::Missing,
            v1::ReplicaRole::Unspecified => ReplicaRole::Unknown,
        };
        let range = |range: v1::OffsetRange| OffsetRange { start: range.start, end: range.end };
        Self {
            node_id: replica.node_id,
            role,
            is_leader: replica.is_leader,
            is_in_sync: replica.is_in_sync,
            is_reachable: replica.is_reachable,
            is_leaving: replica.is_leaving,
            lag_entries: replica.lag_entries,
            lag_bytes: replica.lag_bytes,
            high_watermark: replica.high_watermark,
            last_seen_ms: replica.last_seen_ms,
            quarantine_reason: Some(replica.quarantine_reason).filter(|reason| !reason.is_empty()),
            quarantined_ranges: replica.quarantined_ranges.into_iter().map(range).collect(),
        }
    }
}

impl ReplicaView {
    /// Describes the replica's state in one or two words.
    pub(crate) fn state(&self) -> Cell {
        let (text, tone) = if self.quarantine_reason.is_some() {
            ("quarantined", Tone::Bad)
        } else if self.is_leader {
            ("leader", Tone::Good)
        } else if !self.is_reachable {
            ("unreachable", Tone::Bad)
        } else if self.role == ReplicaRole::Unknown {
            ("unknown", Tone::Bad)
        } else if self.is_in_sync {
            ("in sync", Tone::Good)
        } else if self.role == ReplicaRole::Missing {
            ("not started", Tone::Notice)
        } else {
            ("catching up", Tone::Notice)
        };
        if self.is_leaving {
            Cell::toned(format!("{text}, leaving"), Some(tone))
        } else {
            Cell::toned(text, Some(tone))
        }
    }

    /// Returns the number and size of the missing entries, or `None` if there are none or their number is
    /// unknown.
    pub(crate) fn lag(&self) -> Option<String> {
        let entries = self.lag_entries.filter(|entries| *entries > 0)?;
        let size = self.lag_bytes.map(|size| format!(", {}", bytes(size))).unwrap_or_default();
        Some(format!("{entries} {}{size}", if entries == 1 { "entry" } else { "entries" }))
    }

    fn role(&self) -> &'static str {
        match self.role {
            ReplicaRole::Voter => "voter",
            ReplicaRole::Learner => "learner",
            ReplicaRole::Missing => "not a member",
            ReplicaRole::Unknown => "?",
        }
    }

    /// Describes the extent of the corruption: either some offsets or the whole replica. Returns `None` if
    /// there is no corruption.
    pub(crate) fn damage(&self) -> Option<String> {
        let reason = self.quarantine_reason.as_ref()?;
        let range = |range: &OffsetRange| format!("{} up to {}", range.start, range.end);
        let ranges: Vec<String> = self.quarantined_ranges.iter().map(range).collect();
        let what = match ranges.as_slice() {
            [] => "is out of service".to_owned(),
            ranges => format!("has damage within offsets {}", ranges.join(", ")),
        };
        Some(format!("the replica on node {} {what}: {reason}", self.node_id))
    }
}

pub(crate) fn replica_table(replicas: &[ReplicaView]) -> Table {
    let headings = ["NODE", "STATE", "ROLE", "HIGH WATERMARK", "BEHIND", "LAST SEEN"];
    let mut table = Table::new(&headings).optional(&["LAST SEEN", "ROLE", "BEHIND"]);
    for replica in replicas {
        // Show no time for reachable nodes, because they have just responded.
        let seen = replica.last_seen_ms.filter(|_| !replica.is_reachable);
        table.row(vec![
            replica.node_id.to_string().into(),
            replica.state(),
            replica.role().to_owned().into(),
            replica.high_watermark.map_or_else(|| "?".to_owned(), |offset| offset.to_string()).into(),
            replica.lag().unwrap_or_default().into(),
            seen.map_or_else(String::new, |ms| format!("{} ago", span(Duration::from_millis(ms)))).into(),
        ]);
    }
    table
}

/// Returns the total lag of the replicas that are not being removed. The lag is in bytes if the size is known
/// for all of them, and otherwise in entries.
pub(crate) fn total_lag(replicas: &[ReplicaView]) -> String {
    let behind: Vec<&ReplicaView> = replicas.iter().filter(|replica| !replica.is_leaving).collect();
    let entries: u64 = behind.iter().filter_map(|replica| replica.lag_entries).sum();
    if entries == 0 {
        return String::new();
    }
    match behind
        .iter()
        .map(|replica| replica.lag_bytes.or((replica.lag_entries == Some(0)).then_some(0)))
        .sum::<Option<u64>>()
    {
        Some(size) => bytes(size),
        None if entries == 1 => "1 entry".to_owned(),
        None => format!("{entries} entries"),
    }
}
