//! Repeatedly fetches the group's committed offsets, each time through a different node. The offsets must
//! never decrease.

use std::sync::Arc;
use std::time::Duration;

use highwater_client::{Client, ClientError, CommittedOffset, TopicPartition};
use highwater_crash::TestError;
use highwater_types::Offset;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::GROUP;
use super::checker::{Checker, GroupState};
use super::events::{Event, EventPipe};
use super::member_state::client_partition;
use crate::clients::Clients;
use crate::cluster::NODES;
use crate::recreated_topic::Incarnation;
use crate::run_state::RunState;
use crate::test_partition::TestPartition;
use crate::topics::{FIRST_INCARNATION, RECREATED};

/// Delay between requests.
const INTERVAL: Duration = Duration::from_millis(300);
/// Timeout for a response, after which the next request goes to another node.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// Task that fetches the committed offsets.
pub(super) struct CommittedOffsetProbe(JoinHandle<()>);

impl CommittedOffsetProbe {
    pub(super) fn start(clients: &Clients, checker: &Checker, pipe: &EventPipe) -> Result<Self, TestError> {
        let (group, state) = (Arc::clone(&checker.group), Arc::clone(&checker.state));
        Ok(Self(tokio::spawn(probe(clients.clone(), group, state, pipe.try_clone()?))))
    }

    /// Stops the task. It sends no more events once this function returns.
    pub(super) async fn stop(self) {
        self.0.abort();
        // Ignore the error, because the task was just aborted.
        let _ = self.0.await;
    }
}

async fn probe(clients: Clients, group: Arc<GroupState>, state: Arc<RunState>, pipe: EventPipe) {
    let clients: Vec<Client> = NODES.iter().filter_map(|id| clients.of_node(*id).ok()).collect();
    for client in clients.iter().cycle() {
        sleep(INTERVAL).await;
        let incarnation = state.incarnation.lock().clone();
        let partitions: Vec<TestPartition> =
            TestPartition::all().chain(incarnation.iter().flat_map(Incarnation::partitions)).collect();
        let floors: Vec<Offset> = {
            let history = group.history.lock();
            partitions.iter().map(|partition| history.committed_offset(partition)).collect()
        };
        // The request fails while the group moves to another coordinator.
        let Ok(Ok(reported)) = timeout(ANSWER_TIMEOUT, committed_offsets(client, &partitions, &state)).await
        else {
            continue;
        };
        for ((partition, floor), reported) in partitions.iter().zip(floors).zip(reported) {
            let Some(reported) = reported else { continue };
            if pipe.send("probe", Event::CommitReported(*partition, reported.0, floor.0)).is_err() {
                return;
            }
        }
    }
}

/// Returns the committed offset of each partition. An offset is `None` if the coordinator did not report it. It
/// is also `None` if the topic was deleted, because this deletes the group's offsets too.
async fn committed_offsets(
    client: &Client,
    partitions: &[TestPartition],
    state: &RunState,
) -> Result<Vec<Option<Offset>>, ClientError> {
    let asked: Vec<TopicPartition> = partitions.iter().copied().map(client_partition).collect();
    let answers = client.admin().fetch_offsets(GROUP, &asked).await?;
    let incarnation = state.incarnation.lock().clone();
    let still_exists = |partition: &TestPartition, id: &str| {
        partition.topic < FIRST_INCARNATION
            || incarnation.as_ref().is_some_and(|current| current.topic == partition.topic && current.id == id)
    };
    let offset = |(answer, partition): (CommittedOffset, &TestPartition)| {
        let is_known = answer.error.is_none() && still_exists(partition, &answer.topic_id);
        is_known.then_some(answer.offset.unwrap_or(Offset::ZERO))
    };
    Ok(answers.into_iter().zip(partitions).map(offset).collect())
}

/// Checks that the group has no lag in any partition.
///
/// # Errors
/// Returns the lagging partitions, or the reason why the lag is unknown.
pub(super) async fn check_all_committed(client: &Client) -> Result<(), String> {
    let group = client.admin().describe_group(GROUP, true).await.map_err(|error| error.to_string())?;
    let behind = group.partitions.iter().filter(|partition| partition.lag != Some(0));
    let behind: Vec<String> = behind
        .map(|of| format!("{} is committed up to {:?}, its lag is {:?}", of.partition, of.committed, of.lag))
        .collect();
    // Only the last incarnation of the recreated topic still exists.
    let expected = TestPartition::all().count() + usize::try_from(RECREATED.partitions).unwrap_or_default();
    match group.partitions.len() == expected && behind.is_empty() {
        true => Ok(()),
        false => Err(format!(
            "{} of {expected} partitions have a committed offset; {}",
            group.partitions.len(),
            behind.join(", ")
        )),
    }
}
