//! Reports the partitions that this consumer gains and loses in rebalances.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use highwater_client::{Admin, RebalanceListener, Revocation, StartPosition, TopicPartition};
use highwater_types::Offset;
use tokio::time::timeout;

use crate::output::{name_list, say};

/// Timeout for fetching the start offsets. It is short, because no records are printed until the request has
/// finished, and the offsets are only informational.
const OFFSETS_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum number of partitions named in a message. The rest are only counted.
const NAMED_MAX: usize = 12;

/// Next offset to print in each partition owned by this consumer. Clones share the same state.
#[derive(Debug, Clone, Default)]
pub(super) struct PrintedOffsets {
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    next: BTreeMap<TopicPartition, Offset>,
    is_silent: bool,
}

#[derive(Debug)]
pub(super) struct RebalanceReporter {
    admin: Admin,
    group: String,
    start: StartPosition,
    printed: PrintedOffsets,
}

impl PrintedOffsets {
    /// Marks all records before `next` as printed.
    pub(super) fn advance(&self, partition: TopicPartition, next: Offset) {
        self.state().next.insert(partition, next);
    }

    /// Returns the next offset to print, or `None` if nothing has been printed since the partition was
    /// assigned.
    pub(super) fn next(&self, partition: &TopicPartition) -> Option<Offset> {
        self.state().next.get(partition).copied()
    }

    /// Suppresses further messages about released partitions, and returns a summary of the committed offsets.
    pub(super) fn finish_reporting(&self) -> String {
        let mut state = self.state();
        state.is_silent = true;
        let parts: Vec<String> =
            state.next.iter().map(|(partition, next)| format!("{partition} up to {next}")).collect();
        if parts.is_empty() {
            "nothing was printed".to_owned()
        } else {
            format!("committed {}", listed(&parts))
        }
    }

    /// Removes partitions that this consumer no longer owns.
    fn forget(&self, partitions: &[TopicPartition]) {
        self.state().next.retain(|partition, _| !partitions.contains(partition));
    }

    fn is_silent(&self) -> bool {
        self.state().is_silent
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // Poisoning is harmless: no code panics while it holds the lock, and a panic would leave the state
        // valid.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl RebalanceReporter {
    pub(super) fn new(admin: Admin, group: String, start: StartPosition, printed: PrintedOffsets) -> Self {
        Self { admin, group, start, printed }
    }

    /// Describes the start offset of each partition, grouping partitions with the same offset.
    async fn describe_starts(&self, partitions: &[TopicPartition]) -> String {
        let fetched = timeout(OFFSETS_TIMEOUT, self.admin.fetch_offsets(&self.group, partitions)).await;
        let Ok(Ok(committed)) = fetched else { return listed(&names(partitions)) };
        let mut starts: Vec<(Option<Offset>, Vec<String>)> = Vec::new();
        for (partition, offset) in
            partitions.iter().zip(committed.into_iter().map(|committed| committed.offset))
        {
            match starts.iter_mut().find(|(start, _)| *start == offset) {
                Some((_, alike)) => alike.push(partition.to_string()),
                None => starts.push((offset, vec![partition.to_string()])),
            }
        }
        let beginning = match self.start {
            StartPosition::Earliest => "the first record",
            StartPosition::Latest => "the end",
            StartPosition::Offset(_) | StartPosition::Time(_) => "the position given with --from",
        };
        let run = |(start, alike): &(Option<Offset>, Vec<String>)| {
            let start = start.map_or_else(|| beginning.to_owned(), |offset| format!("offset {offset}"));
            format!("{} from {start}", listed(alike))
        };
        let runs: Vec<String> = starts.iter().take(NAMED_MAX).map(run).collect();
        let more = if starts.len() > NAMED_MAX { "; and more" } else { "" };
        format!("{}{more}", runs.join("; "))
    }
}

impl RebalanceListener for RebalanceReporter {
    async fn on_assigned(&mut self, partitions: &[TopicPartition]) {
        let starts = self.describe_starts(partitions).await;
        say(&format!("reading {starts}"));
    }

    async fn on_revoked(&mut self, revocation: Revocation<'_>) {
        if !self.printed.is_silent() {
            say(&format!("released {}", listed(&names(revocation.partitions))));
        }
        self.printed.forget(revocation.partitions);
    }

    async fn on_lost(&mut self, partitions: &[TopicPartition]) {
        let lost = listed(&names(partitions));
        say(&format!("lost {lost}: another consumer may print the records since the last commit again"));
        self.printed.forget(partitions);
    }
}

fn names(partitions: &[TopicPartition]) -> Vec<String> {
    partitions.iter().map(TopicPartition::to_string).collect()
}

fn listed(names: &[String]) -> String {
    name_list(names, names.len(), NAMED_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_types::PartitionIndex;

    #[test]
    fn the_summary_covers_only_partitions_that_are_still_owned() {
        let of = |partition| TopicPartition::new("orders", PartitionIndex(partition));
        let printed = PrintedOffsets::default();
        assert_eq!(printed.finish_reporting(), "nothing was printed");
        printed.advance(of(3), Offset(7));
        printed.advance(of(5), Offset(1));
        printed.advance(of(3), Offset(9));
        printed.forget(&[of(5)]);
        assert_eq!(printed.finish_reporting(), "committed orders-3 up to 9");
    }
}
