//! Consumers that run throughout the test. Each topic has one consumer that reads from the start. One more
//! consumer repeatedly starts at a random offset near the end of a partition.

use std::sync::Arc;
use std::time::Duration;

use highwater_checker::{Reader, Violation};
use highwater_client::v1::OffsetPlace;
use highwater_client::{
    Client, ClientError, ConsumedBatch, Consumer, ConsumerConfig, OutOfRange, StartPosition,
};
use highwater_crash::TestError;
use highwater_crash::record::read_batch;
use highwater_types::{Offset, PartitionIndex};
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::clients::Clients;
use crate::cluster::NODES;
use crate::run_state::RunState;
use crate::test_partition::TestPartition;
use crate::topics::TOPICS;

/// Maximum distance between a random start offset and the end of the partition.
const RANDOM_START_BACK_MAX: i64 = 2000;
/// Delay before each start of the consumer that starts at random offsets.
const RANDOM_START_INTERVAL: Duration = Duration::from_millis(500);
/// Timeout for a read to get from its random start offset to the end of the partition. It is longer than the
/// cluster's time limit for healing, even on an overloaded machine.
const RANDOM_READ_TIMEOUT: Duration = Duration::from_secs(900);

/// Tasks of all consumers, aborted on drop.
pub struct Consumers {
    tasks: Vec<JoinHandle<()>>,
}

impl Consumers {
    /// Starts all consumers, each with its own client.
    ///
    /// # Errors
    /// Returns an error if a client cannot be created.
    pub fn start(clients: &Clients, state: &Arc<RunState>) -> Result<Self, TestError> {
        let mut tasks = Vec::new();
        for topic in 0..TOPICS.len() {
            tasks.push(tokio::spawn(read_topic(clients.of_all()?, topic, Arc::clone(state))));
        }
        tasks.push(tokio::spawn(read_at_random(clients.clone(), Arc::clone(state))));
        Ok(Self { tasks })
    }
}

impl Drop for Consumers {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

/// Returns the identity of the consumer that reads a topic throughout the run.
fn follower(topic: usize) -> Reader {
    Reader { name: "consumer", number: u32::try_from(topic).unwrap_or_default() }
}

/// Returns the identity of the consumer that reads a topic once, after the last fault.
fn last_reader(topic: usize) -> Reader {
    Reader { name: "last consumer", number: u32::try_from(topic).unwrap_or_default() }
}

/// Describes each partition whose consumer has not reached the partition's offset in `wanted` yet.
pub fn behind(state: &RunState, wanted: &[(TestPartition, Offset)]) -> Vec<String> {
    let history = state.history.lock();
    let position = |partition: &TestPartition| history.position(follower(partition.topic), partition);
    let behind = wanted.iter().filter(|(partition, offset)| position(partition) < *offset);
    behind
        .map(|(partition, offset)| {
            format!("the consumer of {partition} is at offset {} instead of {offset}", position(partition))
        })
        .collect()
}

/// Reads every topic from its start to its current end.
///
/// # Errors
/// Returns an error if a consumer does not reach the end in time.
pub async fn read_all(client: &Client, state: &RunState, within: Duration) -> Result<(), TestError> {
    let deadline = Instant::now() + within;
    for (topic, known) in TOPICS.iter().enumerate() {
        let partitions: Vec<_> = (0..known.partitions).map(PartitionIndex).collect();
        let ends = client.admin().offsets(known.name, &partitions, OffsetPlace::Latest).await?;
        let mut consumer = client.consumer(known.name, &[], config(topic, StartPosition::Earliest)).await?;
        let mut unread: Vec<(PartitionIndex, Offset)> = Vec::new();
        for (partition, end) in partitions.into_iter().zip(ends) {
            unread.extend(end.filter(|end| *end > Offset::ZERO).map(|end| (partition, end)));
        }
        while !unread.is_empty() {
            let batch = tokio::time::timeout_at(deadline, consumer.next_batch()).await;
            let broken = |what: &str| TestError::Broken(format!("{}: {what} {unread:?}", known.name));
            let batch = batch.map_err(|_| broken("no more records, but the ends are"))??;
            let batch = batch.ok_or_else(|| broken("the consumer ended before"))?;
            report_read(state, last_reader(topic), topic, &batch);
            unread.retain(|(partition, end)| *partition != batch.partition || batch.next_offset < *end);
        }
    }
    Ok(())
}

/// Checks that [`read_all`] did not miss any records. Must be called after the final log start offsets have been
/// reported.
pub fn check_all(state: &RunState) {
    let mut history = state.history.lock();
    for partition in TestPartition::all() {
        history.check_complete_read(last_reader(partition.topic), &partition);
    }
}

fn config(topic: usize, start: StartPosition) -> ConsumerConfig {
    // During a fault, retention might delete records that the consumer has not read yet. The consumer then
    // continues with the earliest remaining record.
    let out_of_range = if TOPICS[topic].has_retention { OutOfRange::Earliest } else { OutOfRange::Fail };
    ConsumerConfig { out_of_range, ..ConsumerConfig::starting_at(start) }
}

/// Reads a topic until the task is aborted.
async fn read_topic(client: Client, topic: usize, state: Arc<RunState>) {
    let start = config(topic, StartPosition::Earliest);
    let mut consumer = match client.consumer(TOPICS[topic].name, &[], start).await {
        Ok(consumer) => consumer,
        Err(error) => return report_error(&state, topic, &error),
    };
    loop {
        match consumer.next_batch().await {
            Ok(Some(batch)) => report_read(&state, follower(topic), topic, &batch),
            Ok(None) => return,
            Err(error) => report_error(&state, topic, &error),
        }
    }
}

/// Repeatedly reads a random partition, from a random offset to the end of the partition. Each read uses a new
/// client configured with the address of a single node.
async fn read_at_random(clients: Clients, state: Arc<RunState>) {
    let mut random = SmallRng::seed_from_u64(state.seed);
    for number in 0..=u32::MAX {
        sleep(RANDOM_START_INTERVAL).await;
        let partitions: Vec<TestPartition> = TestPartition::all().collect();
        let partition = partitions[random.random_range(0..partitions.len())];
        let end = state.history.lock().committed_end(&partition);
        if TOPICS[partition.topic].has_retention || end == Offset::ZERO {
            continue;
        }
        let start = Offset(random.random_range((end.0 - RANDOM_START_BACK_MAX).max(0)..end.0));
        let node = NODES[random.random_range(0..NODES.len())];
        let reader = Reader { name: "random consumer", number };
        let Ok(client) = clients.of_node(node) else { continue };
        match timeout(RANDOM_READ_TIMEOUT, read_range(&client, reader, partition, start..end, &state)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) if error.is_retriable() => {}
            Ok(Err(error)) => report_error(&state, partition.topic, &error),
            Err(_) => state.add(
                Violation::NotHealed,
                format!(
                    "{partition}: offsets {start} to {end} could not be read within {RANDOM_READ_TIMEOUT:?}"
                ),
            ),
        }
    }
}

async fn read_range(
    client: &Client,
    reader: Reader,
    partition: TestPartition,
    offsets: std::ops::Range<Offset>,
    state: &RunState,
) -> Result<(), ClientError> {
    let (name, index) = (TOPICS[partition.topic].name, PartitionIndex(partition.partition));
    let config = config(partition.topic, StartPosition::Offset(offsets.start));
    let mut consumer: Consumer = client.consumer(name, &[index], config).await?;
    state.history.lock().starts_reading(reader, &partition, offsets.start);
    while let Some(batch) = consumer.next_batch().await? {
        report_read(state, reader, partition.topic, &batch);
        if batch.next_offset >= offsets.end {
            break;
        }
    }
    Ok(())
}

/// Adds a batch received by a reader to the history.
pub(crate) fn report_read(state: &RunState, reader: Reader, topic: usize, batch: &ConsumedBatch) {
    let partition = TestPartition { topic, partition: batch.partition.0 };
    let read = read_batch(batch, state.seed);
    state.history.lock().read(reader, &partition, &read);
}

fn report_error(state: &RunState, topic: usize, error: &ClientError) {
    state.add(Violation::ErrorSurfaced, format!("{}: a consumer returned: {error}", TOPICS[topic].name));
}
