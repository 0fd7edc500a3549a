//! The limits of `highwater group lag`. A lag that cannot be measured never passes, because that is an outage.

use std::time::Duration;

use clap::Args;
use highwater_cli::error::CliError;
use highwater_cli::output::{counted, escaped, span};
use highwater_types::time_text::parse_duration;

use crate::views::{GroupPartitionView, GroupView};

#[derive(Debug, Args)]
pub(super) struct LagLimits {
    /// Exit with status 3 if a group's oldest uncommitted record is older than this, and with 1 if that is unknown
    #[arg(long, conflicts_with = "watch", value_name = "DURATION", value_parser = parse_duration)]
    max_time: Option<Duration>,
    /// Exit with status 3 if a group has more uncommitted records than this, and with 1 if that is unknown
    #[arg(long, conflicts_with = "watch", value_name = "N")]
    max_records: Option<u64>,
}

impl LagLimits {
    pub(super) fn check(&self, groups: &[GroupView]) -> Result<(), CliError> {
        if self.max_time.is_none() && self.max_records.is_none() {
            return Ok(());
        }
        let problems = |find: fn(&Self, &GroupView) -> Option<String>| -> Vec<String> {
            let line = |group: &GroupView| {
                Some(escaped(&format!("group {}: {}", group.group, find(self, group)?)).into_owned())
            };
            groups.iter().filter_map(line).collect()
        };
        match (problems(Self::unknown), problems(Self::excess)) {
            (problems, _) if !problems.is_empty() => Err(CliError::LagUnknown { problems }),
            (_, problems) if !problems.is_empty() => Err(CliError::LagTooHigh { problems }),
            _ => Ok(()),
        }
    }

    fn unknown(&self, group: &GroupView) -> Option<String> {
        partitions(group).find_map(|GroupPartitionView { topic, partition, lag, .. }| match lag.lag {
            None => Some(format!("{topic}-{partition} is unavailable")),
            Some(_) if self.max_time.is_some() && lag.time_lag_ms.is_none() => Some(format!(
                "the next record of {topic}-{partition} cannot be read; --max-time needs the right to read the topic"
            )),
            Some(_) => None,
        })
    }

    fn excess(&self, group: &GroupView) -> Option<String> {
        let records: u64 = partitions(group).filter_map(|partition| partition.lag.lag).sum();
        let time = partitions(group).filter_map(|partition| partition.lag.time_lag_ms).max();
        let time = Duration::from_millis(time.unwrap_or(0));
        let is_over =
            self.max_records.is_some_and(|max| records > max) || self.max_time.is_some_and(|max| time > max);
        is_over.then(|| format!("{} behind, the oldest {} old", counted(records, "record"), span(time)))
    }
}

/// Leaves out the offsets of deleted topics, which have no name.
fn partitions(group: &GroupView) -> impl Iterator<Item = &GroupPartitionView> {
    group.partitions.iter().filter(|partition| !partition.topic.is_empty())
}
