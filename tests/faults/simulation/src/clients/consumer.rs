//! A consumer that reads topics while producers write to them.

use std::sync::Arc;
use std::time::Duration;

use highwater_checker::{Reader, Violation};
use highwater_client::{ClientError, Consumer, ConsumerConfig, StartPosition};
use highwater_types::{ErrorCode, Offset};
use tokio::time::{sleep, timeout};

use super::{CALL_TIMEOUT, Phase, Shared, read_batch};
use crate::partition::TopicPartition;

/// Reads until the load ends. Sometimes restarts from the beginning of a topic.
pub(super) async fn run(shared: Arc<Shared>, number: u32) {
    let name = format!("consumer {number}");
    let chance = shared.chance(&name);
    let client = shared.client(&name);
    let reader = Reader { name: "consumer", number };
    let topics: Vec<String> = shared.load.topics.keys().cloned().collect();
    while shared.is_loading() {
        let topic = chance.pick(&topics).clone();
        let config = ConsumerConfig::starting_at(StartPosition::Earliest);
        let consumer = match timeout(CALL_TIMEOUT, client.consumer(&topic, &[], config)).await {
            Ok(Ok(consumer)) => consumer,
            Ok(Err(_)) | Err(_) => {
                sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        for partition in shared.load.partitions().iter().filter(|partition| partition.topic == topic) {
            shared.history.lock().starts_reading(reader, partition, Offset::ZERO);
        }
        let batches = chance.within(1000..6000);
        tokio::select! {
            biased;
            () = read(&shared, reader, &topic, consumer, batches) => {}
            () = shared.reach(Phase::Settle) => {}
        }
    }
}

async fn read(shared: &Shared, reader: Reader, topic: &str, mut consumer: Consumer, batches: u64) {
    for _ in 0..batches {
        match consumer.next_batch().await {
            Ok(Some(batch)) => {
                let partition = TopicPartition { topic: topic.to_owned(), partition: batch.partition };
                shared.history.lock().read(reader, &partition, &read_batch(&batch));
            }
            Ok(None) => return,
            Err(error) => return check_error(shared, topic, &error),
        }
    }
}

fn check_error(shared: &Shared, topic: &str, error: &ClientError) {
    shared.trace.note(format_args!("a consumer of {topic} ends: {error}"));
    // If records are deleted, a slow consumer may request an offset that no longer exists.
    let is_out_of_range = error.code() == Some(ErrorCode::OffsetOutOfRange) && !shared.load.deletes;
    if is_out_of_range || matches!(error, ClientError::CorruptBatch { .. }) {
        shared.add(Violation::ErrorSurfaced, format!("{topic}: a consumer returned: {error}"));
    }
}
