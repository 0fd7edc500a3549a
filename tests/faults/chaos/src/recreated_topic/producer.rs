//! Producer for the recreated topic. It addresses the topic by name, as an application does, so the same
//! producer sends to all incarnations.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use highwater_checker::{RecordId, Violation};
use highwater_client::{Client, ClientError, Delivery, Producer, ProducerConfig, ProducerRecord};
use highwater_crash::{TestError, record};
use highwater_types::PartitionIndex;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::{Incarnation, is_topic_gone};
use crate::run_state::RunState;
use crate::topics::{FIRST_INCARNATION, RECREATED};

/// Added to the topic number to form the producer number in each record, so that the producer number identifies
/// the incarnation.
const FIRST_PRODUCER: u32 = 1_000;

pub(super) struct RecreatedTopicProducer {
    producer: Producer,
    state: Arc<RunState>,
    sent: u64,
    /// One task for each record whose outcome is not known yet.
    in_flight: JoinSet<()>,
    /// Set when a record fails because the topic no longer exists.
    is_refused: Arc<AtomicBool>,
}

impl RecreatedTopicProducer {
    pub(super) fn start(client: &Client, state: &Arc<RunState>) -> Result<Self, TestError> {
        let producer = client.producer(ProducerConfig::default())?;
        let (state, in_flight, is_refused) = (Arc::clone(state), JoinSet::new(), Arc::default());
        Ok(Self { producer, state, sent: 0, in_flight, is_refused })
    }

    /// Sends one record to each partition.
    pub(super) async fn send(&mut self, incarnation: &Incarnation) {
        for partition in incarnation.partitions() {
            let id = RecordId { producer: producer_number(incarnation.topic), number: self.sent };
            self.sent += 1;
            self.state.history.lock().sending(id, &partition, true);
            let record = ProducerRecord {
                partition: Some(PartitionIndex(partition.partition)),
                ..ProducerRecord::value(record::value(id, self.state.seed))
            };
            let (state, is_refused) = (Arc::clone(&self.state), Arc::clone(&self.is_refused));
            match self.producer.send(RECREATED.name, record).await {
                Ok(delivery) => _ = self.in_flight.spawn(collect(id, delivery, state, is_refused)),
                Err(error) => report_failure(id, &error, &state, &is_refused),
            }
        }
    }

    /// Waits until the outcome of every record is known.
    pub(super) async fn wait_for_outcomes(&mut self) -> Result<(), TestError> {
        while let Some(collected) = self.in_flight.join_next().await {
            collected.map_err(|error| TestError::Broken(error.to_string()))?;
        }
        Ok(())
    }

    /// Sends records until one fails because the topic no longer exists. Records sent after that go to the
    /// next incarnation.
    pub(super) async fn send_until_refused(&mut self, incarnation: &Incarnation, interval: Duration) {
        self.is_refused.store(false, Ordering::Relaxed);
        while !self.is_refused.load(Ordering::Relaxed) {
            self.send(incarnation).await;
            sleep(interval).await;
        }
    }
}

async fn collect(id: RecordId, delivery: Delivery, state: Arc<RunState>, is_refused: Arc<AtomicBool>) {
    match delivery.wait().await {
        Ok(delivered) => state.history.lock().acknowledged(id, delivered.offset),
        Err(error) => report_failure(id, &error, &state, &is_refused),
    }
}

/// Reports a record that was not acknowledged. This is a violation unless the topic was deleted.
fn report_failure(id: RecordId, error: &ClientError, state: &RunState, is_refused: &AtomicBool) {
    let mut history = state.history.lock();
    if !error.is_outcome_unknown() {
        history.refused(id);
    }
    if is_topic_gone(error) {
        is_refused.store(true, Ordering::Relaxed);
    } else {
        history
            .add(Violation::ErrorSurfaced, format!("{}: the producer gave up {id}: {error}", RECREATED.name));
    }
}

fn producer_number(topic: usize) -> u32 {
    FIRST_PRODUCER + u32::try_from(topic).unwrap_or_default()
}

/// Returns the topic number of the incarnation that a record was sent to, or `None` if the record was sent to
/// another topic.
pub(crate) fn incarnation_of(value: &[u8]) -> Option<usize> {
    let topic = RecordId::parse(value)?.producer.checked_sub(FIRST_PRODUCER)?;
    usize::try_from(topic).ok().filter(|topic| *topic >= FIRST_INCARNATION)
}
