//! A producer that sends each record once and reports its outcome to the history.

use std::sync::Arc;
use std::time::Duration;

use highwater_checker::{RecordId, Violation};
use highwater_client::{ClientError, Delivery, ProducerConfig, ProducerRecord};
use tokio::time::{Instant, sleep};

use super::operator::PAUSE_MAX;
use super::{Shared, value_of};
use crate::seeded_random::SeededRandom;

/// Time limit for retrying a record.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(8);
/// Upper bound (exclusive) for the number of padding bytes in a value.
const PADDING_MAX: u64 = 200;

/// Sends until the load ends.
pub(super) async fn run(shared: Arc<Shared>, number: u32) {
    let name = format!("producer {number}");
    let chance = shared.chance(&name);
    // Most producers are idempotent, because this is the default.
    let is_idempotent = !chance.one_in(4);
    let client = shared.client(&name);
    let partitions = shared.load.partitions();
    let start = || client.producer(config(&chance, is_idempotent)).expect("the settings are valid");
    let mut producer = start();
    let mut sequence = 0;
    while shared.is_loading() {
        if chance.one_in(300) {
            // Simulates a crash and restart of the producer. Records in flight may or may not be stored.
            producer = start();
            shared.history.lock().producer_restarted(number);
        }
        for _ in 0..burst(&chance) {
            let record = RecordId { producer: number, number: sequence };
            sequence += 1;
            let partition = chance.pick(&partitions);
            shared.history.lock().sending(record, partition, is_idempotent);
            let value = value_of(record, usize::try_from(chance.below(PADDING_MAX)).unwrap_or(0));
            let sent = ProducerRecord { partition: Some(partition.partition), ..ProducerRecord::value(value) };
            // Count the record before calling `send`, which blocks while the producer's buffer is full.
            shared.in_flight.send_modify(|count| *count += 1);
            match producer.send(&partition.topic, sent).await {
                Ok(delivery) => drop(tokio::spawn(collect(shared.clone(), record, delivery))),
                Err(error) => {
                    report_failure(&shared, record, &error);
                    shared.in_flight.send_modify(|count| *count -= 1);
                }
            }
        }
        // A slow simulated disk stores only a few kilobytes a second, and a small one must not fill with what stays.
        let slower_by =
            if shared.load.hardship.is_some() || shared.load.has_small_disks || shared.load.loses_majority {
                30
            } else {
                1
            };
        sleep(Duration::from_millis(slower_by * chance.within(5..80))).await;
    }
    // Ignore the result, because `collect` already reports the outcome of each record.
    let _ = producer.flush().await;
}

fn config(chance: &SeededRandom, idempotence: bool) -> ProducerConfig {
    ProducerConfig {
        batch_bytes: *chance.pick(&[200, 2 << 10, 16 << 10]),
        linger: Duration::from_millis(chance.below(10)),
        delivery_timeout: DELIVERY_TIMEOUT,
        idempotence,
        ..ProducerConfig::default()
    }
}

fn burst(chance: &SeededRandom) -> u64 {
    if chance.one_in(10) { chance.within(2..30) } else { 1 }
}

async fn collect(shared: Arc<Shared>, record: RecordId, delivery: Delivery) {
    let sent_at = Instant::now();
    let outcome = delivery.wait().await;
    if shared.load.has_operator && sent_at.elapsed() > PAUSE_MAX {
        shared.add(
            Violation::NotHealed,
            format!("{record} waited for {:?}, although only safe nodes were stopped", sent_at.elapsed()),
        );
    }
    match outcome {
        Ok(delivered) => {
            let RecordId { producer, number } = record;
            let (partition, offset) = (delivered.partition, delivered.offset);
            shared.trace.note(format_args!("{producer}:{number} at {partition}-{offset}"));
            shared.history.lock().acknowledged(record, offset);
        }
        Err(error) => report_failure(&shared, record, &error),
    }
    shared.in_flight.send_modify(|count| *count -= 1);
}

fn report_failure(shared: &Shared, record: RecordId, error: &ClientError) {
    let is_unknown = match error {
        ClientError::DeliveryTimeout { outcome_unknown, .. } => *outcome_unknown,
        ClientError::OutcomeUnknown(_)
        | ClientError::Connection { .. }
        | ClientError::Protocol { .. }
        | ClientError::Refused { .. }
        | ClientError::Closed => true,
        _ => false,
    };
    let what = if is_unknown { "unknown" } else { "refused" };
    shared.trace.note(format_args!("{}:{} {what}: {error}", record.producer, record.number));
    if !is_unknown {
        shared.history.lock().refused(record);
    }
}
