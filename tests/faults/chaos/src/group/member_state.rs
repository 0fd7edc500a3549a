//! A member's partitions and its uncommitted offsets. The state is shared by the member's main loop and its
//! rebalance listener, and both report their events through it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_client::{
    GroupBatch, OffsetCommit, OffsetCommitter, RebalanceListener, Revocation, TopicPartition,
};
use highwater_types::{Offset, PartitionIndex};
use parking_lot::Mutex;
use tokio::time::timeout;

use super::events::{Event, EventPipe};
use crate::recreated_topic::incarnation_of;
use crate::test_partition::TestPartition;
use crate::topics::{FIRST_INCARNATION, RECREATED, TOPICS, Topic};

/// Timeout for a commit.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(3);

/// State of a member, shared by all clones.
#[derive(Clone)]
pub(super) struct MemberState {
    member: Arc<str>,
    pipe: Arc<EventPipe>,
    /// Next offset to commit in each partition. All records before this offset have been processed.
    uncommitted: Arc<Mutex<BTreeMap<TestPartition, Offset>>>,
    /// Owned partitions of the recreated topic. Partitions are assigned by topic name, so their incarnation
    /// is unknown until the first record is received.
    recreated: Arc<Mutex<BTreeMap<PartitionIndex, TestPartition>>>,
}

#[derive(PartialEq, Eq)]
enum CommitOutcome {
    Committed,
    /// The offsets may or may not have been committed. They are committed again later.
    Unknown,
    /// Another member owns at least one of the partitions.
    Refused,
}

impl MemberState {
    pub(super) fn new(member: String, pipe: Arc<EventPipe>) -> Self {
        Self { member: member.into(), pipe, uncommitted: Arc::default(), recreated: Arc::default() }
    }

    /// Returns the member's name.
    pub(super) fn member(&self) -> &str {
        &self.member
    }

    pub(super) fn report(&self, event: Event) {
        self.pipe.report(&self.member, event);
    }

    /// Returns the partition of a batch, or `None` if its topic is unknown.
    pub(super) fn partition_of(&self, batch: &GroupBatch) -> Option<TestPartition> {
        if *batch.topic != *RECREATED.name {
            return permanent_partition(&batch.topic, batch.partition);
        }
        let topic = incarnation_of(batch.records.first()?.value.as_deref()?)?;
        let partition = TestPartition { topic, partition: batch.partition.0 };
        if self.recreated.lock().insert(batch.partition, partition) != Some(partition) {
            self.report(Event::Assigned(partition));
        }
        Some(partition)
    }

    /// Converts the client's partitions to test partitions. Skips partitions of the recreated topic until
    /// their first record is received.
    fn known_partitions(&self, partitions: &[TopicPartition]) -> Vec<TestPartition> {
        let recreated = self.recreated.lock();
        let known = |of: &TopicPartition| match *of.topic == *RECREATED.name {
            true => recreated.get(&of.partition).copied(),
            false => permanent_partition(&of.topic, of.partition),
        };
        partitions.iter().filter_map(known).collect()
    }

    /// Returns true if a commit by topic name still applies to this partition, not to the topic's next
    /// incarnation.
    fn is_current(&self, partition: TestPartition) -> bool {
        partition.topic < FIRST_INCARNATION
            || self.recreated.lock().values().any(|current| *current == partition)
    }

    /// Removes a partition that the member no longer owns, and reports `event`.
    fn give_up(&self, partition: TestPartition, event: Event) {
        self.recreated.lock().retain(|_, current| *current != partition);
        self.report(event);
    }

    /// Marks all records before `next` as processed and ready to be committed.
    pub(super) fn processed(&self, partition: TestPartition, next: Offset) {
        self.uncommitted.lock().insert(partition, next);
    }

    /// Commits the offsets of all processed records.
    pub(super) async fn commit(&self, committer: &OffsetCommitter) {
        let all = std::mem::take(&mut *self.uncommitted.lock());
        self.commit_offsets(committer, all).await;
    }

    /// Commits the offsets in one request. If it is rejected, commits each offset separately.
    async fn commit_offsets(&self, committer: &OffsetCommitter, offsets: BTreeMap<TestPartition, Offset>) {
        let offsets: Vec<(TestPartition, Offset)> = offsets.into_iter().collect();
        if self.try_commit(committer, &offsets).await == CommitOutcome::Refused && offsets.len() > 1 {
            for one in offsets.chunks(1) {
                self.try_commit(committer, one).await;
            }
        }
    }

    async fn try_commit(
        &self,
        committer: &OffsetCommitter,
        offsets: &[(TestPartition, Offset)],
    ) -> CommitOutcome {
        let commit = |(partition, offset): &(TestPartition, Offset)| {
            OffsetCommit::new(client_partition(*partition), *offset)
        };
        let mut offsets = offsets.to_vec();
        offsets.retain(|(partition, _)| self.is_current(*partition));
        let commits: Vec<OffsetCommit> = offsets.iter().map(commit).collect();
        match timeout(COMMIT_TIMEOUT, committer.commit(&commits)).await {
            Ok(Ok(())) => {
                offsets
                    .iter()
                    .for_each(|(partition, offset)| self.report(Event::Committed(*partition, offset.0)));
                CommitOutcome::Committed
            }
            Ok(Err(error)) if !error.is_retriable() => CommitOutcome::Refused,
            Ok(Err(_)) | Err(_) => {
                let mut uncommitted = self.uncommitted.lock();
                // Keep the newer offset if more records were processed in the meantime.
                for (partition, offset) in &offsets {
                    uncommitted.entry(*partition).or_insert(*offset);
                }
                CommitOutcome::Unknown
            }
        }
    }
}

impl RebalanceListener for MemberState {
    async fn on_assigned(&mut self, partitions: &[TopicPartition]) {
        let partitions = self.known_partitions(partitions);
        partitions.into_iter().for_each(|partition| self.report(Event::Assigned(partition)));
    }

    async fn on_revoked(&mut self, revocation: Revocation<'_>) {
        let revoked = self.known_partitions(revocation.partitions);
        let mut report = RevocationReport { state: self, partitions: revoked.clone(), is_in_time: false };
        let offsets = {
            let mut uncommitted = self.uncommitted.lock();
            revoked.iter().filter_map(|partition| uncommitted.remove_entry(partition)).collect()
        };
        self.commit_offsets(revocation.committer, offsets).await;
        report.is_in_time = true;
    }

    async fn on_lost(&mut self, partitions: &[TopicPartition]) {
        for partition in self.known_partitions(partitions) {
            self.uncommitted.lock().remove(&partition);
            self.give_up(partition, Event::Lost(partition));
        }
    }
}

/// When dropped, reports the partitions of a revocation as revoked or lost. If the final commit takes too long,
/// the client drops the listener's future. The partitions then count as lost, because other members might
/// already own them.
struct RevocationReport<'a> {
    state: &'a MemberState,
    partitions: Vec<TestPartition>,
    is_in_time: bool,
}

impl Drop for RevocationReport<'_> {
    fn drop(&mut self) {
        let event = if self.is_in_time { Event::Revoked } else { Event::Lost };
        self.partitions.iter().for_each(|partition| self.state.give_up(*partition, event(*partition)));
    }
}

/// Looks up a partition of a topic that exists throughout the run.
fn permanent_partition(topic: &str, partition: PartitionIndex) -> Option<TestPartition> {
    let topic = TOPICS.iter().position(|known| known.name == topic)?;
    Some(TestPartition { topic, partition: partition.0 })
}

/// Converts a partition to the client's type.
pub(super) fn client_partition(partition: TestPartition) -> TopicPartition {
    TopicPartition::new(Topic::numbered(partition.topic).name, PartitionIndex(partition.partition))
}
