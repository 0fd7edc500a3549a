//! A consumer group with its members, partitions and lag.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_cli::output::{Cell, Screen, Table, Tone, counted, escaped, span};
use highwater_client::{GroupDescription, GroupProtocol, GroupStall, GroupState, TopicPartition};
use highwater_types::TimestampMs;
use serde::Serialize;

use super::group_member::{MemberView, member_table};
use super::group_partition::{GroupPartitionView, group_partition_table};
use super::group_stall::StallView;

/// State of a group's assignment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
#[serde(rename_all = "snake_case")]
pub(crate) enum GroupStateView {
    Empty,
    /// The coordinator is computing a new assignment.
    Assigning,
    /// Members are releasing partitions and taking over others.
    Reconciling,
    /// Every member owns its assigned partitions.
    Stable,
    /// A state that this program does not recognize, reported by nodes running a newer version.
    Unknown,
}

/// Protocol that the members of a group use.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
#[serde(rename_all = "snake_case")]
pub(crate) enum GroupProtocolView {
    Consumer,
    Classic,
    /// A protocol that this program does not recognize, reported by nodes running a newer version.
    Unknown,
}

impl From<GroupProtocol> for GroupProtocolView {
    fn from(protocol: GroupProtocol) -> Self {
        match protocol {
            GroupProtocol::Consumer => Self::Consumer,
            GroupProtocol::Classic => Self::Classic,
            _ => Self::Unknown,
        }
    }
}

impl GroupProtocolView {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Consumer => "consumer",
            Self::Classic => "classic",
            Self::Unknown => "unknown",
        }
    }
}

/// A consumer group, as printed by `group describe --output json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(crate) struct GroupView {
    pub(crate) group: String,
    pub(crate) state: GroupStateView,
    pub(crate) protocol: GroupProtocolView,
    pub(crate) group_epoch: u32,
    pub(crate) assignment_epoch: u32,
    pub(crate) coordinator_node_id: u64,
    #[serde(flatten)]
    pub(crate) lag: LagView,
    pub(crate) members: Vec<MemberView>,
    pub(crate) partitions: Vec<GroupPartitionView>,
}

/// Lag of a group. Unknown values are `None`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(crate) struct LagView {
    /// Number of records that the group has not committed.
    pub(crate) lag: Option<u64>,
    /// Age of the oldest record that the group has not committed.
    pub(crate) time_lag_ms: Option<u64>,
}

impl From<GroupState> for GroupStateView {
    fn from(state: GroupState) -> Self {
        match state {
            GroupState::Empty => Self::Empty,
            GroupState::Assigning => Self::Assigning,
            GroupState::Reconciling => Self::Reconciling,
            GroupState::Stable => Self::Stable,
            _ => Self::Unknown,
        }
    }
}

impl GroupStateView {
    pub(crate) fn cell(self) -> Cell {
        match self {
            Self::Empty => Cell::toned("empty", Some(Tone::Notice)),
            Self::Assigning => Cell::toned("assigning", Some(Tone::Notice)),
            Self::Reconciling => Cell::toned("reconciling", Some(Tone::Notice)),
            Self::Stable => Cell::toned("stable", Some(Tone::Good)),
            Self::Unknown => "unknown".to_owned().into(),
        }
    }
}

impl LagView {
    /// Combines several lags into one: the total number of records, and the maximum age. If a value is unknown
    /// in any of the lags, it is unknown in the result.
    pub(crate) fn sum(lags: impl Iterator<Item = Self> + Clone) -> Self {
        let time_lags = lags.clone().map(|lag| lag.time_lag_ms);
        Self {
            lag: lags.map(|lag| lag.lag).sum(),
            time_lag_ms: time_lags.collect::<Option<Vec<_>>>().map(|all| all.into_iter().max().unwrap_or(0)),
        }
    }

    pub(crate) fn records(self) -> String {
        self.lag.map_or_else(|| "?".to_owned(), |lag| lag.to_string())
    }

    pub(crate) fn time(self) -> String {
        self.time_lag_ms.map_or_else(|| "?".to_owned(), |ms| span(Duration::from_millis(ms)))
    }

    fn summary(self) -> String {
        match (self.lag, self.time_lag_ms) {
            (None, _) => "unknown for some partitions".to_owned(),
            (Some(0), _) => "none".to_owned(),
            (Some(lag), None) => counted(lag, "record"),
            (Some(lag), Some(_)) => {
                format!("{}, the oldest {} old", counted(lag, "record"), self.time())
            }
        }
    }
}

impl GroupView {
    /// Creates the view. For each of `described.partitions`, `waiting_since` contains the timestamp of the
    /// first record that the group has not committed. A timestamp is `None` if there is no such record or its
    /// timestamp is unknown.
    pub(crate) fn new(
        described: GroupDescription,
        stalls: &BTreeMap<TopicPartition, GroupStall>,
        waiting_since: &[Option<TimestampMs>],
        now: TimestampMs,
    ) -> Self {
        let since = waiting_since.iter().copied().chain(std::iter::repeat(None));
        let partitions: Vec<_> = described
            .partitions
            .into_iter()
            .zip(since)
            .map(|(partition, since)| {
                let stall = stalls.get(&partition.partition).copied().map(StallView::from);
                GroupPartitionView::new(partition, stall, since, now)
            })
            .collect();
        Self {
            group: described.group,
            state: described.state.into(),
            protocol: described.protocol.into(),
            group_epoch: described.group_epoch,
            assignment_epoch: described.assignment_epoch,
            coordinator_node_id: described.coordinator.0,
            lag: LagView::sum(partitions.iter().map(|partition| partition.lag)),
            members: described.members.into_iter().map(MemberView::from).collect(),
            partitions,
        }
    }

    pub(crate) fn render(&self, screen: &Screen) -> String {
        let fact = |name, text: &str| format!("{name:<13}{text}\n");
        let mut text = [
            fact("group", &escaped(&self.group)),
            fact("state", &self.state.cell().paint(screen)),
            fact("protocol", self.protocol.name()),
            fact("coordinator", &format!("node {}", self.coordinator_node_id)),
            fact("lag", &self.lag.summary()),
        ]
        .concat();
        if let Some(partition) = self.most_stalled() {
            let stall = StallView::cell(partition.stall).paint(screen);
            text.push_str(&fact("stall", &format!("{stall}, in {}", partition.name())));
            text.push_str(&fact("next record", &partition.next_record_command()));
        }
        if !self.members.is_empty() {
            text.push('\n');
            text.push_str(&member_table(&self.members).render_on(screen));
        }
        text.push('\n');
        text.push_str(&self.render_partitions(screen));
        text
    }

    pub(crate) fn render_lag(&self, screen: &Screen) -> String {
        let members = counted(self.members.len() as u64, "member");
        let state = self.state.cell().paint(screen);
        let summary = self.lag.summary();
        let group = escaped(&self.group);
        format!("{group}: {state}, {members}; lag: {summary}\n\n{}", self.render_partitions(screen))
    }

    fn most_stalled(&self) -> Option<&GroupPartitionView> {
        let stalled = self.partitions.iter().filter(|partition| partition.stall.is_some());
        stalled.max_by_key(|partition| partition.stall.map(StallView::severity))
    }

    fn render_partitions(&self, screen: &Screen) -> String {
        match self.partitions.as_slice() {
            [] => "no partitions yet: nothing is committed, and the topics do not exist\n".to_owned(),
            partitions => group_partition_table(partitions, &self.members).render_on(screen),
        }
    }
}

pub(crate) fn lag_table(groups: &[GroupView]) -> Table {
    let mut table = Table::new(&["GROUP", "STATE", "MEMBERS", "PARTITIONS", "LAG", "TIME LAG", "STALL"])
        .optional(&["PARTITIONS", "STALL"]);
    for group in groups {
        table.row(vec![
            group.group.clone().into(),
            group.state.cell(),
            group.members.len().to_string().into(),
            group.partitions.len().to_string().into(),
            Cell::from(group.lag.records()),
            group.lag.time().into(),
            StallView::cell(group.most_stalled().and_then(|partition| partition.stall)),
        ]);
    }
    table
}
