//! Tests a partition with a fake replica that delays or rejects proposals on command.

mod append;
mod applier;
mod compacted;
mod fake_replica;
mod leader_epochs;
mod producers;
mod prompt_retries;
mod read;
mod retention;
mod topic_codec;
mod writers;

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use highwater_harness::until_in_no_time;
use highwater_records::{Batch, BatchBuilder};
use highwater_types::{
    Clock, PartitionId, PartitionIndex, ProducerEpoch, ProducerId, Sequence, TimestampMs, TopicConfig, TopicId,
};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use self::fake_replica::FakeReplica;
use crate::error::PartitionError;
use crate::{Appended, NewRecord, Partition};

/// Clock time at the start of each test.
const START: TimestampMs = TimestampMs(1_700_000_000_000);

struct TestClock(AtomicI64);

impl TestClock {
    /// Stands for a time on which the nodes do not agree.
    const DISPUTED: i64 = 0;
}

impl Clock for TestClock {
    fn now(&self) -> TimestampMs {
        TimestampMs(self.0.load(Ordering::SeqCst))
    }

    fn trusted(&self) -> Option<TimestampMs> {
        Some(self.now()).filter(|now| now.0 != Self::DISPUTED)
    }
}

/// A partition whose replica, configuration and clock are controlled by the test.
struct Scenario {
    partition: Partition<FakeReplica>,
    replica: FakeReplica,
    config: watch::Sender<Arc<TopicConfig>>,
    clock: Arc<TestClock>,
}

impl Scenario {
    /// Creates a serving leader with the given topic settings.
    fn new(settings: &[(&str, &str)]) -> Self {
        let overrides: BTreeMap<String, String> =
            settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let config = TopicConfig::from_overrides(&overrides).unwrap();
        let config = watch::Sender::new(Arc::new(config));
        let (replica, applied) = FakeReplica::new();
        let clock = Arc::new(TestClock(AtomicI64::new(START.0)));
        let id = PartitionId { topic: TopicId(uuid::Uuid::from_u128(7)), index: PartitionIndex(0) };
        let partition =
            Partition::new(id, replica.clone(), applied, config.subscribe(), clock.clone(), Arc::default());
        Self { partition, replica, config, clock }
    }

    /// Appends a batch with a deadline of one minute.
    async fn append(&self, batch: Batch) -> Result<Appended, PartitionError> {
        self.partition.append(batch, in_a_minute()).await
    }

    /// Appends a batch in the background.
    fn append_later(&self, batch: Batch) -> JoinHandle<Result<Appended, PartitionError>> {
        let partition = self.partition.clone();
        tokio::spawn(async move { partition.append(batch, in_a_minute()).await })
    }

    /// Appends records in the background.
    fn records_later(&self, values: &[&str]) -> JoinHandle<Result<Appended, PartitionError>> {
        let partition = self.partition.clone();
        let records = values.iter().map(|value| new_record(value)).collect();
        tokio::spawn(async move { partition.append_records(records, in_a_minute()).await })
    }

    /// Runs all other tasks until they block.
    async fn settle(&self) {
        for _ in 0..100 {
            tokio::task::yield_now().await;
        }
    }

    /// Waits until `count` proposals are pending.
    async fn until_pending(&self, count: usize) {
        until_in_no_time(&format!("{count} proposals are pending"), || self.replica.pending() == count).await;
    }
}

fn in_a_minute() -> Instant {
    Instant::now() + Duration::from_secs(60)
}

/// Creates a batch with one record per timestamp.
fn batch_at(times: &[i64]) -> Batch {
    let mut builder = BatchBuilder::new();
    for time in times {
        builder.append(None, Some(b"value"), &[], TimestampMs(*time)).unwrap();
    }
    builder.build().unwrap()
}

/// Creates a batch of `count` records.
fn batch_of(count: usize) -> Batch {
    batch_at(&vec![START.0; count])
}

/// Creates a batch from an idempotent producer.
fn sequenced(producer: i64, epoch: i16, sequence: i32, count: usize) -> Batch {
    let mut builder =
        BatchBuilder::new().producer(ProducerId(producer), ProducerEpoch(epoch), Sequence(sequence));
    for _ in 0..count {
        builder.append(None, Some(b"value"), &[], START).unwrap();
    }
    builder.build().unwrap()
}

fn new_record(value: &str) -> NewRecord {
    NewRecord { value: Some(Bytes::copy_from_slice(value.as_bytes())), ..NewRecord::default() }
}

/// Waits up to 10 minutes for an outcome.
async fn outcome_within<T>(wait: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(600), wait).await.expect("the outcome arrives in time")
}
