//! Compares readers, workers, counts and lags with the model.

use std::collections::BTreeSet;

use highwater_client::v1::OffsetPlace;
use highwater_client::{ConsumerConfig, StartPosition, TopicPartition};
use highwater_promises::Violation;
use highwater_types::{ErrorCode, Offset, PartitionIndex};
use parking_lot::Mutex;
use tokio::time::timeout;

use super::model::{Kind, Model, Topic, Writer};
use super::{Calls, GROUP, Problem, RETRY_INTERVAL};

const PARTITION: PartitionIndex = PartitionIndex(0);

fn ensure(holds: bool, violation: Violation, what: impl FnOnce() -> String) -> Result<(), Problem> {
    if holds { Ok(()) } else { Err(Problem(violation, what())) }
}

impl Calls<'_> {
    pub(super) async fn check(&self, model: &Model, number: usize) {
        let topic = &model.topics[number];
        self.until_ok(|| async { self.compare(topic, "gRPC", &self.read(topic).await?) }).await;
        let over_kafka = || async {
            let start = self.offset(topic, OffsetPlace::Earliest).await?;
            self.compare(topic, "Kafka", &self.kafka.read_committed(&topic.name, start).await?)
        };
        self.until_ok(over_kafka).await;
        // The cluster does not tell an offset that a transaction may still change.
        if !model.open.contains(&Writer::Processor) {
            self.until_ok(|| self.check_group_offset(topic)).await;
        }
        self.until_ok(|| self.check_lag(topic)).await;
        if matches!(topic.kind, Kind::Queue { .. }) {
            self.until_ok(|| self.check_length(topic)).await;
        }
    }

    async fn offset(&self, topic: &Topic, place: OffsetPlace) -> Result<Offset, Problem> {
        let found = self.client.admin().offsets(&topic.name, &[PARTITION], place).await?.remove(0);
        found.ok_or_else(|| Problem::unavailable(format!("{} has no offset {place:?}", topic.name)))
    }

    /// Reads up to "the end", as released clients do.
    async fn read(&self, topic: &Topic) -> Result<Vec<Offset>, Problem> {
        let end = self.offset(topic, OffsetPlace::Latest).await?;
        let config = ConsumerConfig::starting_at(StartPosition::Earliest);
        let mut consumer = self.client.consumer(&topic.name, &[], config).await?;
        let mut read = Vec::new();
        while consumer.position(PARTITION).is_none_or(|position| position < end) {
            if let Ok(batch) = timeout(RETRY_INTERVAL, consumer.next_batch()).await {
                read.extend(batch?.iter().flat_map(|batch| &batch.records).map(|record| record.offset));
            }
        }
        Ok(read)
    }

    fn compare(&self, topic: &Topic, protocol: &str, read: &[Offset]) -> Result<(), Problem> {
        let (reader, readable) = (format!("a reader of {} over {protocol}", topic.name), topic.readable());
        // Waiting cannot mend these two.
        if let Some(offset) = read.iter().find(|offset| !readable.contains(offset)) {
            self.shared.add(Violation::UncommittedRead, format!("{reader} got offset {offset}"));
        }
        if !read.is_sorted_by(|before, after| before < after) {
            self.shared.add(Violation::ReaderWentBack, format!("{reader} got {read:?}"));
        }
        let missing: Vec<Offset> = topic.due().into_iter().filter(|offset| !read.contains(offset)).collect();
        ensure(missing.is_empty(), Violation::Skipped, || format!("{reader} did not get {missing:?}"))
    }

    async fn check_group_offset(&self, topic: &Topic) -> Result<(), Problem> {
        let partition = TopicPartition::new(topic.name.as_str(), PARTITION);
        let found = self.client.admin().fetch_offsets(GROUP, &[partition]).await?.remove(0);
        found.error.map_or(Ok(()), Err)?;
        ensure(found.offset == topic.committed, Violation::CommitWentBack, || {
            format!("the group is at {:?} in {}, not at {:?}", found.offset, topic.name, topic.committed)
        })
    }

    /// As in Kafka, a lag may also count offsets without a record. It must not hide one.
    async fn check_lag(&self, topic: &Topic) -> Result<(), Problem> {
        let Some(committed) = topic.committed else { return Ok(()) };
        let partitions = match self.client.admin().describe_group(GROUP, true).await {
            Err(error) if error.code() == Some(ErrorCode::UnknownGroup) => Vec::new(),
            described => described?.partitions,
        };
        let lag = partitions.iter().find(|row| *row.partition.topic == *topic.name).and_then(|row| row.lag);
        let unread = topic.kept().range(committed..).count() as u64;
        ensure(lag >= Some(unread), Violation::WrongLength, || {
            format!("the lag in {} is {lag:?}, but {unread} records are unread", topic.name)
        })
    }

    /// Messages behind an open transaction may count or not.
    async fn check_length(&self, topic: &Topic) -> Result<(), Problem> {
        let length = self.client.queue(&topic.name).len().await?;
        let expected = topic.due().len() as u64..=topic.live().count() as u64;
        ensure(expected.contains(&length), Violation::WrongLength, || {
            format!("queue {} has {length} messages, not {expected:?}", topic.name)
        })
    }

    /// Finishes all messages that a worker can get.
    pub(super) async fn drain(&self, topic: &mut Topic) {
        let (due, queue) = (topic.due(), self.client.queue(&topic.name));
        let unseen: Mutex<BTreeSet<Offset>> = Mutex::new(due.clone());
        topic.finish_due();
        let name = &topic.name;
        let finish_all = || async {
            while let Some(held) = queue.get().await? {
                let offset = held.message.record.offset;
                if !due.contains(&offset) {
                    self.shared
                        .add(Violation::MessageReturned, format!("queue {name} delivered offset {offset}"));
                }
                unseen.lock().remove(&offset);
                held.finish().await?;
            }
            let missing = unseen.lock().clone();
            ensure(missing.is_empty(), Violation::MessageLost, || {
                format!("queue {name} withholds {missing:?}")
            })?;
            // The outcome of a message may have been lost on its way.
            let left = self.client.admin().describe_queue(name).await?.queue.unwrap_or_default();
            ensure(left.error.is_none() && left.held + left.waiting == 0, Violation::WrongLength, || {
                format!("queue {name} is empty, but reports {left:?}")
            })
        };
        self.until_ok(finish_all).await;
    }
}
