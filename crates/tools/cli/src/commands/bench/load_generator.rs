//! Sends records on schedule and measures the latency of their acknowledgements.
//!
//! Each producer has its own thread, client and connections. Its thread sleeps until the next record is due.
//! Tokio's timers are too coarse for this: their resolution is 1 ms, and many acknowledgements take less than
//! that.

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use clap::Args;
use highwater_client::{
    Client, ClientConfig, ClientError, Compression, Delivery, Producer, ProducerConfig, ProducerRecord,
};
use highwater_types::SystemRandom;
use highwater_types::limits::BATCH_BYTES_MAX;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::{JoinSet, spawn_blocking};

use super::due_time_header::DueTimeHeader;
use super::payload::PayloadGenerator;
use super::schedule::{Load, Schedule, Step};
use super::stats::Stats;
use super::topic::BenchTopic;
use crate::args::parse_bytes;
use crate::commands::produce::parse_compression;
use crate::error::CliError;
use crate::interrupt::Interrupt;

/// Maximum time that a thread sleeps before checking whether the run has ended.
const SLEEP_MAX: Duration = Duration::from_millis(50);
/// Maximum number of records that a thread sends before checking whether the run has ended.
const SENDS_PER_CHECK_MAX: usize = 1000;
/// Maximum number of unacknowledged records per partition. At this limit, the producer pauses.
const UNACKNOWLEDGED_MAX: usize = 1 << 16;

#[derive(Debug, Clone, Args)]
pub(super) struct ProducerArgs {
    /// Size of each value (for example, 100 or 4KiB). Values compress to about half their size
    #[arg(long, default_value = "1000", value_name = "SIZE", value_parser = parse_value_size)]
    pub(super) value_size: usize,
    /// Number of producers, each with its own connections
    #[arg(long, default_value_t = 1, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=256))]
    producers: u16,
    /// Batch compression: none, gzip, snappy, lz4 or zstd
    #[arg(long, default_value = "none", value_name = "CODEC", value_parser = parse_compression)]
    compression: Compression,
    /// Maximum size of a batch (for example, 64KiB)
    #[arg(long, default_value = "64KiB", value_name = "SIZE", value_parser = parse_batch_size)]
    batch_bytes: usize,
}

pub(super) struct LoadGenerator<'a> {
    pub(super) args: &'a ProducerArgs,
    /// How long a producer waits for more records before it sends a partial batch.
    pub(super) linger: Duration,
    pub(super) client: &'a ClientConfig,
    pub(super) topic: &'a BenchTopic,
    pub(super) load: Load,
    /// If set, each record gets a header with its due time.
    pub(super) due_header: Option<DueTimeHeader>,
}

/// Producers and values for a run, created beforehand so that their creation is not measured.
pub(super) struct PreparedProducers {
    producers: Vec<Producer>,
    values: PayloadGenerator,
}

/// A producer with its share of the load.
struct Sender {
    producer: Producer,
    topic: String,
    schedule: Schedule,
    values: PayloadGenerator,
    due_header: Option<DueTimeHeader>,
    /// For each partition, the channel to the task that awaits its acknowledgements. `None` until a record is
    /// sent to the partition.
    waiting: Vec<Option<mpsc::Sender<(Duration, Delivery)>>>,
    counting: JoinSet<()>,
    began: Instant,
    stats: Arc<Stats>,
    interrupt: Interrupt,
}

impl LoadGenerator<'_> {
    /// Creates the producers and the values to send.
    pub(super) fn prepare(&self) -> Result<PreparedProducers, CliError> {
        let config = ProducerConfig {
            batch_bytes: self.args.batch_bytes,
            buffer_bytes: ProducerConfig::default().buffer_bytes.max(4 * self.args.batch_bytes),
            linger: self.linger,
            compression: self.args.compression,
            ..ProducerConfig::default()
        };
        let producer = |_| Ok(Client::with_config(self.client.clone())?.producer(config.clone())?);
        let producers = (0..self.args.producers).map(producer).collect::<Result<_, CliError>>()?;
        Ok(PreparedProducers { producers, values: PayloadGenerator::new(self.args.value_size, &SystemRandom) })
    }

    /// Sends an empty record from each producer to each partition. This opens the connections before the
    /// measurement starts.
    pub(super) async fn warm_up(
        &self,
        PreparedProducers { producers, .. }: &PreparedProducers,
    ) -> Result<(), CliError> {
        for producer in producers {
            for partition in self.topic.partitions() {
                let record = ProducerRecord { partition: Some(partition), ..ProducerRecord::value("") };
                producer.send(&self.topic.name, record).await?;
            }
        }
        for producer in producers {
            producer.flush().await?;
        }
        Ok(())
    }

    /// Sends all records and waits until they are acknowledged, or until Ctrl-C is pressed.
    pub(super) async fn run(
        &self,
        PreparedProducers { producers, values }: PreparedProducers,
        began: Instant,
        stats: &Arc<Stats>,
        interrupt: &Interrupt,
    ) -> Result<(), CliError> {
        let count = producers.len();
        let mut senders = JoinSet::new();
        for (index, producer) in producers.into_iter().enumerate() {
            let sender = Sender {
                producer,
                topic: self.topic.name.clone(),
                schedule: self.load.share(index as u64, count as u64),
                values: values.part(index, count),
                due_header: self.due_header,
                waiting: self.topic.partitions().iter().map(|_| None).collect(),
                counting: JoinSet::new(),
                began,
                stats: Arc::clone(stats),
                interrupt: interrupt.clone(),
            };
            senders.spawn(sender.run());
        }
        let mut interrupt = interrupt.clone();
        loop {
            tokio::select! {
                biased;
                // Ctrl-C ends the run but keeps the results.
                () = interrupt.wait() => return Ok(()),
                sent = senders.join_next() => match sent {
                    Some(sent) => sent.map_err(|ended| CliError::Start(ended.into()))??,
                    None => return Ok(()),
                },
            }
        }
    }
}

impl Sender {
    async fn run(mut self) -> Result<(), CliError> {
        let runtime = Handle::current();
        let generator = spawn_blocking(move || {
            let sent = self.send_all(&runtime);
            (self, sent)
        });
        let (mut sender, sent) = generator.await.map_err(|ended| CliError::Start(ended.into()))?;
        // Ignore the result, because failed records have already been counted.
        let _ = sender.producer.flush().await;
        sender.waiting.clear();
        while sender.counting.join_next().await.is_some() {}
        Ok(sent?)
    }

    /// Sends records as they become due, until the schedule ends, the run is interrupted or a record fails.
    fn send_all(&mut self, runtime: &Handle) -> Result<(), ClientError> {
        while !self.interrupt.is_received() && !self.stats.has_failed() {
            match runtime.block_on(self.send_due())? {
                Some(next) => thread::sleep(next.saturating_sub(self.began.elapsed()).min(SLEEP_MAX)),
                None => break,
            }
        }
        Ok(())
    }

    /// Sends due records, at most `SENDS_PER_CHECK_MAX` of them. Returns the time at which to continue, or
    /// `None` at the end of the run.
    async fn send_due(&mut self) -> Result<Option<Duration>, ClientError> {
        for _ in 0..SENDS_PER_CHECK_MAX {
            let due = match self.schedule.step(self.began.elapsed()) {
                Step::Send(due) => due,
                Step::WaitUntil(due) => return Ok(Some(due)),
                Step::End => return Ok(None),
            };
            let mut record = ProducerRecord::value(self.values.next());
            record.headers.extend(self.due_header.map(|due_header| due_header.header(due)));
            let delivery = tokio::select! {
                biased;
                delivery = self.producer.send(&self.topic, record) => delivery?,
                () = self.interrupt.wait() => return Ok(None),
            };
            self.track_delivery(due, delivery).await;
        }
        Ok(Some(Duration::ZERO))
    }

    /// Hands a sent record over to its partition's task, which awaits the acknowledgements in order.
    async fn track_delivery(&mut self, due: Duration, delivery: Delivery) {
        let Some(slot) = self.waiting.get_mut(delivery.partition().0 as usize) else { return };
        let waiting = slot.get_or_insert_with(|| {
            let (waiting, taken) = mpsc::channel(UNACKNOWLEDGED_MAX);
            self.counting.spawn(count_acks(
                taken,
                self.values.value_bytes() as u64,
                self.began,
                Arc::clone(&self.stats),
                self.interrupt.clone(),
            ));
            waiting
        });
        // Ignore the result: sending cannot fail, because the task finishes only after this sender is
        // dropped.
        let _ = waiting.send((due, delivery)).await;
    }
}

/// Measures the acknowledgement latency of one partition's records.
async fn count_acks(
    mut waiting: mpsc::Receiver<(Duration, Delivery)>,
    value_bytes: u64,
    began: Instant,
    stats: Arc<Stats>,
    interrupt: Interrupt,
) {
    while let Some((due, delivery)) = waiting.recv().await {
        match delivery.wait().await {
            Ok(_) => stats.add_arrival(value_bytes, due, began.elapsed()),
            // Ctrl-C closes the producers. The records that were in flight have not failed.
            Err(ClientError::Closed) if interrupt.is_received() => return,
            Err(error) => stats.add_failure(error),
        }
    }
}

fn parse_value_size(text: &str) -> Result<usize, String> {
    parse_size(text, 0..=BATCH_BYTES_MAX / 2)
}

fn parse_batch_size(text: &str) -> Result<usize, String> {
    parse_size(text, 1..=BATCH_BYTES_MAX)
}

fn parse_size(text: &str, bounds: std::ops::RangeInclusive<usize>) -> Result<usize, String> {
    let size = parse_bytes(text).and_then(|bytes| usize::try_from(bytes).ok());
    let expected =
        || format!("expected a size such as 100 or 4KiB, from {} to {} bytes", bounds.start(), bounds.end());
    size.filter(|size| bounds.contains(size)).ok_or_else(expected)
}
