//! Members of a consumer group. They join, process records (sometimes slowly), commit, leave and crash. By
//! the end of the run, the group must have processed everything.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_client::{
    self as client, Client, ClientError, CommitMode, GroupBatch, GroupConsumerConfig, OffsetCommit,
    OffsetCommitter, OutOfRange, RebalanceListener, Revocation,
};
use highwater_types::Offset;
use tokio::time::{Instant, sleep, timeout};

use super::committed_offsets::to_client;
use super::final_check::wait_until_healthy;
use super::{CALL_TIMEOUT, CheckedGroup, Phase, Shared};
use crate::partition::TopicPartition;
use crate::seeded_random::SeededRandom;

/// Returns the name of a member's machine. Members are numbered from 0.
pub(crate) fn name_of(number: u32) -> String {
    format!("member{number}")
}

/// Reports partition assignments and losses to the group checker.
struct OwnershipReporter {
    shared: Arc<Shared>,
    member: String,
}

impl OwnershipReporter {
    fn given_up(&self, partitions: &[client::TopicPartition]) {
        for partition in partitions {
            self.shared.group.given_up(&self.member, &from_client(partition));
        }
    }
}

impl RebalanceListener for OwnershipReporter {
    async fn on_assigned(&mut self, partitions: &[client::TopicPartition]) {
        for partition in partitions {
            self.shared.group.assigned(&self.shared.history, &self.member, &from_client(partition));
        }
    }

    async fn on_revoked(&mut self, revocation: Revocation<'_>) {
        self.given_up(revocation.partitions);
    }

    async fn on_lost(&mut self, partitions: &[client::TopicPartition]) {
        self.given_up(partitions);
    }
}

fn from_client(partition: &client::TopicPartition) -> TopicPartition {
    TopicPartition { topic: partition.topic.to_string(), partition: partition.partition }
}

/// Creates the internal topic for group offsets by committing an offset for an unrelated group. Then waits
/// until all nodes have replicas of the topic. With only one replica, the topic would be lost if that node's
/// disk were emptied.
pub(super) async fn prepare(shared: &Shared, client: &Client) {
    let Some(partition) = shared.load.partitions().into_iter().next() else { return };
    let commit = OffsetCommit::new(to_client(&partition), Offset::ZERO);
    loop {
        match timeout(CALL_TIMEOUT, client.admin().commit_offsets("the first", std::slice::from_ref(&commit)))
            .await
        {
            Ok(Ok(outcomes)) if outcomes.iter().all(Result::is_ok) => break,
            Ok(Ok(_)) | Err(_) => shared.trace.note("there are no groups yet"),
            Ok(Err(error)) => shared.trace.note(format_args!("there are no groups yet: {error}")),
        }
        sleep(Duration::from_millis(200)).await;
    }
    wait_until_healthy(shared, client).await;
}

/// Runs members one at a time on one machine, until the machine crashes. `restarts` is the number of previous
/// crashes.
pub(crate) async fn run(shared: Arc<Shared>, number: u32, restarts: u32) {
    let name = name_of(number);
    let chance = shared.chance(&format!("{name} {restarts}"));
    let client = shared.client(&format!("{name} {restarts}"));
    shared.reach(Phase::Load).await;
    for membership in 0..=u64::MAX {
        let member = format!("{name}.{restarts}.{membership}");
        let stays = Duration::from_millis(chance.within(500..8000));
        match one_membership(&shared, &client, (&member, &chance), stays).await {
            Ok(()) => shared.trace.note(format_args!("{member} has left")),
            Err(error) => {
                shared.trace.note(format_args!("{member} is out: {error}"));
                sleep(Duration::from_millis(100)).await;
            }
        }
        shared.group.ended(&member);
        sleep(Duration::from_millis(chance.below(500))).await;
    }
}

/// Joins the group, processes records for a while, and leaves. Once the load phase has ended, the member stays
/// until the end of the run.
async fn one_membership(
    shared: &Arc<Shared>,
    client: &Client,
    (member, chance): (&str, &SeededRandom),
    stays: Duration,
) -> Result<(), ClientError> {
    let topics = shared.load.topics.keys().cloned().chain(shared.load.churns.then(|| "churn0".to_owned()));
    let commit = match chance.one_in(2) {
        true => CommitMode::ByHand,
        false => CommitMode::OnNext { interval: Duration::from_millis(chance.within(50..1500)) },
    };
    let config = GroupConsumerConfig {
        instance_id: chance.one_in(3).then(|| member.split('.').next().unwrap_or_default().to_owned()),
        rebalance_timeout: Duration::from_millis(chance.within(200..4000)),
        commit,
        // Another client deletes records, whether the group has read them or not.
        out_of_range: OutOfRange::Earliest,
        ..GroupConsumerConfig::new(CheckedGroup::Consumer.name(), topics)
    };
    let commits_by_hand = commit == CommitMode::ByHand;
    let listener = OwnershipReporter { shared: Arc::clone(shared), member: member.to_owned() };
    let mut consumer = client.group_consumer(config, listener)?;
    let committer = consumer.committer();
    let until = Instant::now() + stays;
    let mut next: BTreeMap<client::TopicPartition, Offset> = BTreeMap::new();
    while Instant::now() < until || !shared.is_loading() {
        let pause = Duration::from_millis(300);
        match timeout(pause, consumer.next_batch()).await {
            Ok(Ok(batch)) => {
                process(shared, member, chance, &batch).await;
                next.insert(client::TopicPartition::new(batch.topic, batch.partition), batch.next_offset);
            }
            Ok(Err(error)) => return Err(error),
            Err(_) => {}
        }
        if commits_by_hand && chance.one_in(3) {
            commit_all(shared, &committer, &mut next).await;
        }
    }
    if commits_by_hand {
        commit_all(shared, &committer, &mut next).await;
    }
    consumer.close().await
}

/// Processes a batch, sometimes for longer than the rebalance timeout.
async fn process(shared: &Shared, member: &str, chance: &SeededRandom, batch: &GroupBatch) {
    let partition = TopicPartition { topic: batch.topic.to_string(), partition: batch.partition };
    shared.trace.note(format_args!("{member} is handed {partition} up to {}", batch.next_offset));
    for record in &batch.records {
        shared.group.processed(&shared.history, member, &partition, record.offset);
    }
    if chance.one_in(20) && shared.is_loading() {
        sleep(Duration::from_millis(chance.below(3000))).await;
    }
}

/// Commits the processed offsets, one partition at a time. If a commit times out or fails with a retriable
/// error, its offset stays in `next`.
async fn commit_all(
    shared: &Shared,
    committer: &OffsetCommitter,
    next: &mut BTreeMap<client::TopicPartition, Offset>,
) {
    for (processed, offset) in std::mem::take(next) {
        let partition = from_client(&processed);
        let commit = OffsetCommit::new(processed.clone(), offset);
        match timeout(CALL_TIMEOUT, committer.commit(&[commit])).await {
            Ok(Ok(())) if shared.group.is_checked(&partition) => shared.group.committed(&partition, offset),
            Ok(Ok(())) => {}
            Ok(Err(error)) => {
                shared.trace.note(format_args!("{partition} is not committed: {error}"));
                if error.is_retriable() {
                    next.insert(processed, offset);
                }
            }
            Err(_) => {
                shared.trace.note(format_args!("{partition} is not committed in time"));
                next.insert(processed, offset);
            }
        }
    }
}
