//! Clients that write and read continuously while a test changes the nodes. Verifies every record.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use highwater_checker::{History, ReadBatch, Reader, RecordId, Violation};
use highwater_client::{Client, ClientConfig, ConsumerConfig, ProducerConfig, ProducerRecord, StartPosition};
use highwater_harness::{Stopwatch, wait_for};
use highwater_types::PartitionIndex;
use tokio::runtime::Runtime;
use tokio::task::{JoinHandle, JoinSet};

const TOPIC: &str = "orders";
pub(crate) const PARTITIONS: u32 = 3;
/// Time between two records.
const INTERVAL: Duration = Duration::from_millis(5);
/// A consumer retries without end, so its last error is printed after a silence of this length.
const SILENCE_REPORTED: Duration = Duration::from_secs(20);

/// The records written and read by all clients, and the pauses between acknowledgements.
#[derive(Default)]
struct Records {
    history: History<PartitionIndex>,
    /// Time of the latest acknowledgement and the pause since, by client and partition.
    acknowledged_at: BTreeMap<(u32, PartitionIndex), (Instant, Stopwatch)>,
    pause_max: Duration,
}

/// The clients, and the records that they wrote and read.
pub(crate) struct Load {
    runtime: Runtime,
    records: Arc<Mutex<Records>>,
}

/// An idempotent producer and a consumer, which share a login.
pub(crate) struct LoadClient {
    number: u32,
    stopping: Arc<AtomicBool>,
    producing: JoinHandle<()>,
    consuming: JoinHandle<()>,
}

impl Load {
    pub(crate) fn new() -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
        Self { runtime: runtime.expect("threads"), records: Arc::default() }
    }

    fn records(&self) -> MutexGuard<'_, Records> {
        self.records.lock().expect("no panic")
    }

    /// Starts a client, and waits until each partition has acknowledged one of its records.
    pub(crate) fn start(&self, number: u32, config: ClientConfig) -> LoadClient {
        let stopping = Arc::new(AtomicBool::new(false));
        let client = {
            let _inside = self.runtime.enter();
            Client::with_config(config).expect("valid settings")
        };
        let producing = produce(client.clone(), number, Arc::clone(&self.records), Arc::clone(&stopping));
        let consuming = consume(client, number, Arc::clone(&self.records));
        let (producing, consuming) = (self.runtime.spawn(producing), self.runtime.spawn(consuming));
        let client = LoadClient { number, stopping, producing, consuming };
        wait_for("the client writes", || self.acknowledging(number) == PARTITIONS as usize);
        client
    }

    fn acknowledging(&self, number: u32) -> usize {
        self.records().acknowledged_at.keys().filter(|(client, _)| *client == number).count()
    }

    /// Returns the longest pause since the previous call. A pause is the time between two consecutive
    /// acknowledgements from the same partition to the same client, without the stalls of the machine. To include
    /// pauses still in progress, first waits for another acknowledgement from each partition.
    pub(crate) fn take_pause_max(&self) -> Duration {
        let since = Instant::now();
        wait_for("all partitions acknowledge records", || {
            self.records().acknowledged_at.values().all(|(acknowledged_at, _)| *acknowledged_at > since)
        });
        std::mem::take(&mut self.records().pause_max)
    }

    /// Stops a client once the outcome of each of its records is known and it has read all acknowledged
    /// records.
    pub(crate) fn stop(&self, client: LoadClient) {
        let LoadClient { number, stopping, producing, consuming } = client;
        stopping.store(true, Ordering::Relaxed);
        wait_for("the outcome of each record is known", || producing.is_finished());
        self.runtime.block_on(producing).expect("no panic");
        self.records().acknowledged_at.retain(|(other, _), _| *other != number);
        let ends: Vec<_> = {
            let records = self.records();
            (0..PARTITIONS).map(PartitionIndex).map(|p| (p, records.history.acknowledged_end(&p))).collect()
        };
        wait_for("the consumer has read all records", || {
            let has_ended = consuming.is_finished();
            let records = self.records();
            assert!(!has_ended, "the consumer has ended: {}", records.history.report());
            ends.iter().all(|(partition, end)| records.history.position(reader(number), partition) >= *end)
        });
        consuming.abort();
    }

    /// Stops the last client. Panics if any record was lost, duplicated or reordered, or if any client reported an
    /// error.
    pub(crate) fn finish(self, last: LoadClient) {
        let number = last.number;
        self.stop(last);
        let mut records = self.records();
        for partition in (0..PARTITIONS).map(PartitionIndex) {
            records.history.check_complete_read(reader(number), &partition);
        }
        records.history.finish();
        assert!(records.history.report().is_empty(), "{}", records.history.report());
        assert!(records.history.stats().acknowledged > 0);
    }
}

fn reader(number: u32) -> Reader {
    Reader { name: "consumer", number }
}

async fn produce(client: Client, number: u32, records: Arc<Mutex<Records>>, stopping: Arc<AtomicBool>) {
    let producer = client.producer(ProducerConfig::default()).expect("valid settings");
    let mut outcomes = JoinSet::new();
    let partitions = (0..PARTITIONS).map(PartitionIndex).cycle();
    for (record, partition) in (0..).zip(partitions) {
        if stopping.load(Ordering::Relaxed) {
            break;
        }
        let id = RecordId { producer: number, number: record };
        records.lock().expect("no panic").history.sending(id, &partition, true);
        let record = ProducerRecord { partition: Some(partition), ..ProducerRecord::value(id.to_prefix()) };
        let sent = producer.send(TOPIC, record).await;
        let records = Arc::clone(&records);
        outcomes.spawn(async move {
            let outcome = match sent {
                Ok(delivery) => delivery.wait().await,
                Err(error) => Err(error),
            };
            let mut records = records.lock().expect("no panic");
            match outcome {
                Ok(delivered) => {
                    records.history.acknowledged(id, delivered.offset);
                    let now = (Instant::now(), Stopwatch::start());
                    if let Some((_, pause)) = records.acknowledged_at.insert((number, partition), now) {
                        records.pause_max = records.pause_max.max(pause.elapsed());
                    }
                }
                Err(error) => records.history.add(Violation::ErrorSurfaced, format!("{id}: {error}")),
            }
        });
        while outcomes.try_join_next().is_some() {}
        tokio::time::sleep(INTERVAL).await;
    }
    outcomes.join_all().await;
}

#[expect(clippy::print_stderr, reason = "it explains a failure")]
async fn consume(client: Client, number: u32, records: Arc<Mutex<Records>>) {
    let config = ConsumerConfig::starting_at(StartPosition::Earliest);
    let mut consumer = client.consumer(TOPIC, &[], config).await.expect("the topic exists");
    loop {
        let Ok(batch) = tokio::time::timeout(SILENCE_REPORTED, consumer.next_batch()).await else {
            eprintln!("consumer {number} gets nothing: {:?}, {:?}", consumer.last_error(), consumer.lag());
            continue;
        };
        match batch {
            Ok(Some(batch)) => {
                let read = batch.records.iter();
                let read =
                    read.map(|read| (read.offset, read.value.as_deref().and_then(RecordId::parse))).collect();
                let (next_offset, high_watermark) = (batch.next_offset, batch.high_watermark);
                let read = ReadBatch { records: read, next_offset, high_watermark };
                records.lock().expect("no panic").history.read(reader(number), &batch.partition, &read);
            }
            Ok(None) => return,
            Err(error) => {
                let what = format!("consumer {number}: {error}");
                return records.lock().expect("no panic").history.add(Violation::ErrorSurfaced, what);
            }
        }
    }
}
