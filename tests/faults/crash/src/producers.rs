//! Producers that put a node under load, and the ledger of their sent and acknowledged records.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use highwater_checker::RecordId;
use highwater_client::{Client, ClientConfig, Delivery, Producer, ProducerConfig, ProducerRecord};
use highwater_types::{Offset, PartitionIndex};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;

use crate::TestError;
use crate::record;
use crate::topics::{PARTITIONS, TopicPartition};

/// Maximum number of unacknowledged records per producer.
const IN_FLIGHT_MAX: usize = 512;
/// Number of records that the producers may send beyond those that the test waits for, so that the node is
/// always under load.
const AHEAD: u64 = 500;
/// Time without an acknowledgement after which the test fails.
const SILENCE_MAX: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The records sent by producers, and their acknowledgements.
#[derive(Debug, Clone, Default)]
pub struct Ledger {
    /// Partition of each sent record.
    pub sent: BTreeMap<RecordId, TopicPartition>,
    /// Offset of each acknowledged record.
    pub acknowledged: BTreeMap<RecordId, Offset>,
}

impl Ledger {
    /// Adds the records of another ledger.
    pub fn extend(&mut self, other: Self) {
        self.sent.extend(other.sent);
        self.acknowledged.extend(other.acknowledged);
    }
}

/// Ledger shared by a group of producers.
#[derive(Default)]
struct SharedLedger {
    ledger: Mutex<Ledger>,
    acknowledged: AtomicU64,
}

impl SharedLedger {
    fn update(&self, change: impl FnOnce(&mut Ledger)) {
        change(&mut self.ledger.lock().unwrap_or_else(PoisonError::into_inner));
    }

    fn snapshot(&self) -> Ledger {
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

/// A group of producers that send until stopped. They send only slightly more records than the test waits for,
/// because the test reads all records back after each crash.
pub struct Producers {
    ledger: Arc<SharedLedger>,
    limiter: Arc<Limiter>,
    stopping: Arc<AtomicBool>,
    clients: Vec<Arc<Producer>>,
    tasks: Vec<JoinHandle<Result<u64, TestError>>>,
}

impl Producers {
    /// Starts one producer for each number in `producers`. They keep retrying while the node is down.
    ///
    /// # Errors
    /// Returns an error if a client cannot be created.
    pub fn start(
        address: &str,
        topics: &[&'static str],
        producers: Range<u32>,
        seed: u64,
    ) -> Result<Self, TestError> {
        let ledger = Arc::new(SharedLedger::default());
        let stopping = Arc::new(AtomicBool::new(false));
        let limiter = Arc::new(Limiter { sent: AtomicU64::new(0), limit: watch::Sender::new(AHEAD) });
        let (mut clients, mut tasks) = (Vec::new(), Vec::new());
        for producer in producers {
            let client = Client::with_config(ClientConfig::new([address]))?;
            let config = ProducerConfig { batch_bytes: 16 << 10, ..ProducerConfig::default() };
            let client = Arc::new(client.producer(config)?);
            clients.push(Arc::clone(&client));
            let sender = Sender {
                client,
                topics: topics.to_vec(),
                producer,
                seed,
                ledger: Arc::clone(&ledger),
                limiter: Arc::clone(&limiter),
            };
            tasks.push(tokio::spawn(sender.run(Arc::clone(&stopping))));
        }
        Ok(Self { ledger, limiter, stopping, clients, tasks })
    }

    /// Returns a copy of the ledger.
    pub fn ledger(&self) -> Ledger {
        self.ledger.snapshot()
    }

    /// Returns the number of acknowledged records.
    pub fn acknowledged(&self) -> u64 {
        self.ledger.acknowledged.load(Ordering::Relaxed)
    }

    /// Waits until `more` additional records have been acknowledged.
    ///
    /// # Errors
    /// Returns an error if a producer failed, or if nothing was acknowledged for `SILENCE_MAX`.
    pub async fn wait_for(&self, more: u64) -> Result<(), TestError> {
        let target = self.acknowledged() + more;
        self.limiter.limit.send_replace(target + AHEAD);
        let mut last = (self.acknowledged(), tokio::time::Instant::now());
        while self.acknowledged() < target {
            if self.tasks.iter().any(JoinHandle::is_finished) {
                return Err(TestError::Broken("a producer gave up".to_owned()));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
            let count = self.acknowledged();
            if count > last.0 {
                last = (count, tokio::time::Instant::now());
            } else if last.1.elapsed() > SILENCE_MAX {
                let why: Vec<_> = self.clients.iter().filter_map(|client| client.last_error()).collect();
                return Err(TestError::Broken(format!(
                    "nothing was acknowledged for {SILENCE_MAX:?}: {why:?}"
                )));
            }
        }
        Ok(())
    }

    /// Lets the producers send at full speed until [`Producers::pause`] or [`Producers::wait_for`] is called.
    pub fn run_at_full_speed(&self) {
        self.limiter.limit.send_replace(u64::MAX);
    }

    /// Limits these producers to `ratio` records per record acknowledged to `other`, plus `AHEAD` records in
    /// total. The limit is updated only while this future is polled.
    pub async fn follow(&self, other: &Self, ratio: u64) -> Infallible {
        loop {
            self.limiter.limit.send_replace(other.acknowledged() * ratio + AHEAD);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Stops sending new records.
    pub fn pause(&self) {
        self.limiter.limit.send_replace(0);
    }

    /// Aborts all producers. Returns the records sent and the acknowledgements received by then.
    pub async fn abort(self) -> Ledger {
        for task in &self.tasks {
            task.abort();
        }
        drop(self.clients);
        for task in self.tasks {
            // Ignore the result: the task was aborted, or failed because the node is down.
            let _ = task.await;
        }
        self.ledger.snapshot()
    }

    /// Stops sending, and waits until every record has been acknowledged. Returns the ledger and the number
    /// of records sent.
    ///
    /// # Errors
    /// Returns an error if a record was not acknowledged.
    pub async fn finish(self) -> Result<(Ledger, u64), TestError> {
        self.stopping.store(true, Ordering::Relaxed);
        self.run_at_full_speed();
        let mut sent = 0;
        for task in self.tasks {
            sent += task.await.map_err(|error| TestError::Broken(error.to_string()))??;
        }
        Ok((self.ledger.snapshot(), sent))
    }
}

/// Limits the total number of records sent by all producers.
struct Limiter {
    sent: AtomicU64,
    limit: watch::Sender<u64>,
}

impl Limiter {
    /// Waits until another record may be sent.
    async fn acquire(&self) {
        // Cannot fail, because `self` owns the sender of the channel.
        let _ = self.limit.subscribe().wait_for(|limit| self.sent.load(Ordering::Relaxed) < *limit).await;
        self.sent.fetch_add(1, Ordering::Relaxed);
    }
}

struct Sender {
    client: Arc<Producer>,
    topics: Vec<&'static str>,
    producer: u32,
    seed: u64,
    ledger: Arc<SharedLedger>,
    limiter: Arc<Limiter>,
}

impl Sender {
    async fn run(self, stopping: Arc<AtomicBool>) -> Result<u64, TestError> {
        let (in_flight, deliveries) = mpsc::channel(IN_FLIGHT_MAX);
        let collector = tokio::spawn(collect(deliveries, Arc::clone(&self.ledger)));
        let mut random = SmallRng::seed_from_u64(self.seed ^ u64::from(self.producer));
        let mut number = 0;
        while !stopping.load(Ordering::Relaxed) && !collector.is_finished() {
            self.limiter.acquire().await;
            let id = RecordId { producer: self.producer, number };
            let topic = self.topics[random.random_range(0..self.topics.len())];
            let partition = random.random_range(0..PARTITIONS);
            self.ledger.update(|ledger| _ = ledger.sent.insert(id, TopicPartition { topic, partition }));
            let record = ProducerRecord {
                partition: Some(PartitionIndex(partition)),
                ..ProducerRecord::value(record::value(id, self.seed))
            };
            let delivery = self.client.send(topic, record).await?;
            number += 1;
            if in_flight.send((id, delivery)).await.is_err() {
                break;
            }
        }
        drop(in_flight);
        collector.await.map_err(|error| TestError::Broken(error.to_string()))??;
        Ok(number)
    }
}

async fn collect(
    mut deliveries: mpsc::Receiver<(RecordId, Delivery)>,
    ledger: Arc<SharedLedger>,
) -> Result<(), TestError> {
    while let Some((record, delivery)) = deliveries.recv().await {
        let delivered = delivery.wait().await?;
        ledger.update(|ledger| _ = ledger.acknowledged.insert(record, delivered.offset));
        ledger.acknowledged.fetch_add(1, Ordering::Relaxed);
    }
    Ok(())
}
