//! Reads the committed offsets of the consumer groups, and checks that they never decrease.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_client::{self as client, Client};
use highwater_types::Offset;
use tokio::time::{sleep, timeout};

use super::{CALL_TIMEOUT, CheckedGroup, Shared};
use crate::partition::TopicPartition;

pub(super) fn to_client(partition: &TopicPartition) -> client::TopicPartition {
    client::TopicPartition::new(partition.topic.as_str(), partition.partition)
}

/// Repeatedly fetches a group's committed offsets until the load ends. The offsets must never decrease.
pub(super) async fn probe(shared: Arc<Shared>, group: CheckedGroup) {
    let purpose = match group {
        CheckedGroup::Consumer => "committed",
        CheckedGroup::Classic => "committed by the classic group",
    };
    let (chance, client) = (shared.chance(purpose), shared.client(purpose));
    let checker = group.checker(&shared);
    while shared.is_loading() {
        sleep(Duration::from_millis(chance.within(200..1500))).await;
        let partitions = shared.load.partitions();
        let floors: Vec<Offset> =
            partitions.iter().map(|partition| checker.committed_offset(partition)).collect();
        let Some(reported) = fetch(&shared, &client, group, &partitions).await else { continue };
        for ((partition, floor), reported) in partitions.iter().zip(floors).zip(reported) {
            checker.commit_reported(&shared.history, partition, reported, floor);
        }
    }
}

/// Waits until the group has committed the end offset of every partition.
pub(super) async fn wait_until_all_committed(
    shared: &Shared,
    client: &Client,
    group: CheckedGroup,
    ends: &BTreeMap<TopicPartition, Offset>,
) {
    let partitions: Vec<TopicPartition> = ends.keys().cloned().collect();
    loop {
        if let Some(committed) = fetch(shared, client, group, &partitions).await {
            // If all remaining records of a partition are deleted before the group has read them, the group
            // never commits the end offset. Offsets below the log start offset therefore count as committed.
            let start = |partition: &TopicPartition| shared.history.lock().log_start(partition);
            let behind = partitions
                .iter()
                .zip(committed)
                .find(|(partition, offset)| start(partition).max(*offset) < ends[*partition]);
            let Some((partition, offset)) = behind else { return };
            let (name, end) = (group.name(), ends[partition]);
            shared.trace.note(format_args!("{name} is at {offset} of {partition}, which ends at {end}"));
        }
        sleep(Duration::from_millis(300)).await;
    }
}

/// Returns the group's committed offsets, or `None` if any of them is unknown or the request times out.
pub(super) async fn fetch(
    shared: &Shared,
    client: &Client,
    group: CheckedGroup,
    partitions: &[TopicPartition],
) -> Option<Vec<Offset>> {
    let asked: Vec<client::TopicPartition> = partitions.iter().map(to_client).collect();
    match timeout(CALL_TIMEOUT, client.admin().fetch_offsets(group.name(), &asked)).await {
        Ok(Ok(answers)) => {
            let failed = answers.iter().find_map(|answer| answer.error.as_ref());
            if let Some(error) = failed {
                shared.trace.note(format_args!("no committed offsets: {error}"));
                return None;
            }
            Some(answers.iter().map(|answer| answer.offset.unwrap_or(Offset::ZERO)).collect())
        }
        Ok(Err(error)) => {
            shared.trace.note(format_args!("no committed offsets: {error}"));
            None
        }
        Err(_) => {
            shared.trace.note("no committed offsets in time");
            None
        }
    }
}
