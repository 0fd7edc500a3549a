//! The tour's producers, one per partition. Each sends at a constant rate and stores the offset and time of
//! every acknowledgement.

use std::time::Duration;

use highwater_checker::{History, RecordId};
use highwater_cli::error::CliError;
use highwater_client::{Client, ClientError, Delivery, Producer, ProducerConfig, ProducerRecord};
use highwater_types::{Offset, PartitionIndex};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::record;

/// Interval between bursts. Each producer sends 20 records every 10 ms, or 2,000 records per second.
const BURST_INTERVAL: Duration = Duration::from_millis(10);
const BURST_RECORDS: u64 = 20;
/// Maximum number of unacknowledged records per partition.
const IN_FLIGHT_MAX: usize = 16_384;
/// How long a producer retries a record. Longer than any step of the tour.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(60);

/// An acknowledged record.
#[derive(Debug, Clone, Copy)]
pub(super) struct Acknowledged {
    pub(super) number: u64,
    offset: Offset,
    pub(super) sent_at: Instant,
    pub(super) acknowledged_at: Instant,
}

/// The records that one producer sent to its partition, numbered from 0.
#[derive(Debug)]
pub(super) struct Produced {
    pub(super) partition: u32,
    pub(super) acknowledged: Vec<Acknowledged>,
    /// Number of records that the producer gave up on. The cluster may have stored some of them anyway.
    pub(super) given_up: u64,
}

impl Produced {
    /// Adds the sent and acknowledged records to the history.
    pub(super) fn report_to(&self, history: &mut History<String>) {
        let name = partition_name(self.partition);
        let record = |number| RecordId { producer: self.partition, number };
        for number in 0..self.acknowledged.len() as u64 + self.given_up {
            history.sending(record(number), &name, true);
        }
        for acknowledged in &self.acknowledged {
            history.acknowledged(record(acknowledged.number), acknowledged.offset);
        }
    }
}

/// Returns the partition's name, as shown in messages.
pub(super) fn partition_name(partition: u32) -> String {
    format!("{}-{partition}", super::TOPIC)
}

struct InFlight {
    number: u64,
    sent_at: Instant,
    delivery: Delivery,
}

/// The running producers.
pub(super) struct Producers {
    stop: watch::Sender<bool>,
    /// Send time of the latest acknowledged record in each partition.
    newest: Vec<watch::Receiver<Option<Instant>>>,
    senders: Vec<JoinHandle<Result<(), ClientError>>>,
    collectors: Vec<JoinHandle<Produced>>,
}

impl Producers {
    pub(super) fn start(client: &Client, topic: &'static str, partitions: u32) -> Result<Self, CliError> {
        let (stop, stopped) = watch::channel(false);
        let mut producers = Self { stop, newest: Vec::new(), senders: Vec::new(), collectors: Vec::new() };
        for partition in 0..partitions {
            let config = ProducerConfig { delivery_timeout: DELIVERY_TIMEOUT, ..ProducerConfig::default() };
            let producer = client.producer(config)?;
            let (in_flight, deliveries) = mpsc::channel(IN_FLIGHT_MAX);
            let (news, newest) = watch::channel(None);
            producers.newest.push(newest);
            producers.senders.push(tokio::spawn(send(producer, topic, partition, in_flight, stopped.clone())));
            producers.collectors.push(tokio::spawn(collect(partition, deliveries, news)));
        }
        Ok(producers)
    }

    /// Waits until every partition has acknowledged a record sent after `since`.
    pub(super) async fn acknowledged_since(&mut self, since: Instant) -> Result<(), CliError> {
        for newest in &mut self.newest {
            // An error means that the partition's task has finished, so no more acknowledgements will follow.
            let _ = newest.wait_for(|sent_at| sent_at.is_some_and(|sent_at| sent_at > since)).await;
        }
        Ok(())
    }

    /// Stops sending, and waits until every record is acknowledged or abandoned.
    pub(super) async fn stop(self) -> Result<Vec<Produced>, CliError> {
        self.stop.send_replace(true);
        for sender in self.senders {
            sender.await.map_err(|error| CliError::Start(error.into()))??;
        }
        let mut produced = Vec::new();
        for collector in self.collectors {
            produced.push(collector.await.map_err(|error| CliError::Start(error.into()))?);
        }
        Ok(produced)
    }
}

async fn send(
    producer: Producer,
    topic: &str,
    partition: u32,
    in_flight: mpsc::Sender<InFlight>,
    stopped: watch::Receiver<bool>,
) -> Result<(), ClientError> {
    let mut bursts = interval(BURST_INTERVAL);
    // Do not catch up on bursts that a full queue has delayed, so that the rate never exceeds its normal value.
    bursts.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut number = 0;
    while !*stopped.borrow() {
        bursts.tick().await;
        for _ in 0..BURST_RECORDS {
            let record = ProducerRecord {
                partition: Some(PartitionIndex(partition)),
                ..ProducerRecord::key_value(record::key(number), record::value(partition, number))
            };
            let sent_at = Instant::now();
            let delivery = producer.send(topic, record).await?;
            if in_flight.send(InFlight { number, sent_at, delivery }).await.is_err() {
                return Ok(());
            }
            number += 1;
        }
    }
    drop(in_flight);
    producer.close().await
}

async fn collect(
    partition: u32,
    mut deliveries: mpsc::Receiver<InFlight>,
    news: watch::Sender<Option<Instant>>,
) -> Produced {
    let mut produced = Produced { partition, acknowledged: Vec::new(), given_up: 0 };
    while let Some(InFlight { number, sent_at, delivery }) = deliveries.recv().await {
        match delivery.wait().await {
            Ok(delivered) => {
                let (offset, acknowledged_at) = (delivered.offset, Instant::now());
                produced.acknowledged.push(Acknowledged { number, offset, sent_at, acknowledged_at });
                news.send_replace(Some(sent_at));
            }
            Err(_) => produced.given_up += 1,
        }
    }
    produced
}
