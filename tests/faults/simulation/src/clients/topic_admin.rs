//! Deletes records, and creates and deletes topics, during the load phase.

use std::sync::Arc;
use std::time::Duration;

use highwater_checker::{Floor, Violation};
use highwater_client::v1::{
    CreateTopicRequest, DeleteRecordsPartition, DeleteRecordsRequest, DeleteTopicRequest, delete_records_result,
};
use highwater_client::{Client, ClientError, ConsumerConfig, ProducerConfig, ProducerRecord, StartPosition};
use highwater_types::{ErrorCode, Offset};
use tokio::time::{sleep, timeout};

use super::{CALL_TIMEOUT, Shared};

/// Repeatedly deletes records before a random offset.
pub(super) async fn delete_records(shared: Arc<Shared>) {
    let chance = shared.chance("delete records");
    let client = shared.client("delete records");
    let partitions = shared.load.partitions();
    while shared.is_loading() {
        sleep(Duration::from_millis(chance.within(500..4000))).await;
        let partition = chance.pick(&partitions);
        let acknowledged_end = u64::try_from(shared.history.lock().acknowledged_end(partition).0).unwrap_or(0);
        let before_offset = i64::try_from(chance.below(acknowledged_end + 1)).unwrap_or(0);
        shared.history.lock().deleting(partition, Offset(before_offset));
        let request = DeleteRecordsRequest {
            topic: partition.topic.clone(),
            partitions: vec![DeleteRecordsPartition { partition: partition.partition.0, before_offset }],
            ..DeleteRecordsRequest::default()
        };
        let answer = timeout(CALL_TIMEOUT, client.admin().delete_records(request)).await;
        let Ok(Ok(answer)) = answer else { continue };
        if let Some(delete_records_result::Result::LogStartOffset(start)) =
            answer.results.into_iter().next().and_then(|result| result.result)
        {
            shared.trace.note(format_args!("{partition} starts at {start}"));
            let floor = Floor { log_start: Offset(before_offset), ..Floor::default() };
            shared.history.lock().log_start_reported(partition, Offset(start), floor);
        }
    }
}

/// Repeatedly creates a topic, writes to it, reads the records back, and deletes it.
pub(super) async fn recreate_topics(shared: Arc<Shared>) {
    let chance = shared.chance("churn");
    let client = shared.client("churn");
    let mut number = 0;
    while shared.is_loading() {
        // There are only two names, so a new topic often reuses the name of a recently deleted one.
        let topic = format!("churn{}", number % 2);
        number += 1;
        let values = chance.within(1..20);
        match timeout(CALL_TIMEOUT * 2, one_topic(&shared, &client, &topic, (number, values))).await {
            Ok(Ok(())) => shared.trace.note(format_args!("{topic} came, took {values} values and is to go")),
            Ok(Err(error)) => shared.trace.note(format_args!("{topic}: {error}")),
            Err(_) => shared.trace.note(format_args!("{topic} takes too long")),
        }
        delete_topic(&client, &topic).await;
        sleep(Duration::from_millis(chance.within(50..2000))).await;
    }
}

/// Retries until the topic is gone. If one replica was never created and another has lost its disk, the cluster cannot heal
/// before that.
async fn delete_topic(client: &Client, topic: &str) {
    loop {
        let request = DeleteTopicRequest { topic: topic.to_owned(), ..DeleteTopicRequest::default() };
        match timeout(CALL_TIMEOUT, client.admin().delete_topic(request)).await {
            Ok(Ok(_)) => return,
            Ok(Err(error)) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => return,
            _ => sleep(Duration::from_millis(200)).await,
        }
    }
}

async fn one_topic(
    shared: &Shared,
    client: &Client,
    topic: &str,
    (number, values): (u64, u64),
) -> Result<(), ClientError> {
    let request = CreateTopicRequest {
        name: topic.to_owned(),
        partitions: 1,
        replication_factor: 3,
        configs: [("file.delete.delay.ms".to_owned(), "500".to_owned())].into(),
        ..CreateTopicRequest::default()
    };
    client.admin().create_topic(request).await?;
    let producer = client.producer(ProducerConfig::default())?;
    for value in 0..values {
        let record = ProducerRecord::value(format!("{number} {value}"));
        producer.send(topic, record).await?.wait().await?;
    }
    let mut consumer =
        client.consumer(topic, &[], ConsumerConfig::starting_at(StartPosition::Earliest)).await?;
    let mut next = 0;
    while next < values {
        let Some(batch) = consumer.next_batch().await? else { return Err(ClientError::Closed) };
        for record in batch.records {
            if record.value.as_deref() != Some(format!("{number} {next}").as_bytes()) {
                let found = record.value.as_deref().map(String::from_utf8_lossy);
                let what =
                    format!("{topic}: offset {} has {found:?} instead of {number} {next}", record.offset);
                shared.add(Violation::Corrupted, what);
            }
            next += 1;
        }
    }
    Ok(())
}
