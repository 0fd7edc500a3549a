//! Final check of a run. Writes one more record to every partition, reads every partition from start to end,
//! and then checks everything the clients observed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_checker::{Reader, RecordId};
use highwater_client::v1::{OffsetPlace, PartitionProblem};
use highwater_client::{Client, ClientError, ConsumerConfig, ProducerConfig, ProducerRecord, StartPosition};
use highwater_types::Offset;
use tokio::time::{sleep, timeout};

use super::{
    CALL_TIMEOUT, Shared, administrator, committed_offsets, operator, queue_load, read_batch,
    single_replica_topic, value_of,
};
use crate::partition::TopicPartition;

/// Producer number of the final record in the first partition. The number increases by one for each further
/// partition.
const LAST_PRODUCER: u32 = 1_000_000;
const LAST_READER: Reader = Reader { name: "last consumer", number: 0 };

/// Writes to every partition, reads everything back and checks it. Retries each step until it succeeds. The
/// run fails if this takes too long.
pub(super) async fn run(shared: &Arc<Shared>) {
    let client = shared.client("settle");
    let (mut stored, mut ends) = (BTreeMap::new(), BTreeMap::new());
    for (number, partition) in shared.load.partitions().into_iter().enumerate() {
        let producer = LAST_PRODUCER + u32::try_from(number).unwrap_or(0);
        let mut attempt = 0_u64;
        let (offsets, end) = loop {
            let record = RecordId { producer, number: attempt };
            attempt += 1;
            match timeout(CALL_TIMEOUT * 2, write_and_read(shared, &client, &partition, record)).await {
                Ok(Ok(settled)) => break settled,
                Ok(Err(error)) => shared.trace.note(format_args!("{partition} is not settled: {error}")),
                Err(_) => shared.trace.note(format_args!("{partition} is not settled in time")),
            }
            sleep(Duration::from_millis(100)).await;
        };
        shared.trace.note(format_args!("{partition} is settled, {} values", offsets.len()));
        stored.insert(partition.clone(), offsets);
        let directory = format!("topics/{}/{}", shared.topic_ids.lock()[&partition.topic], partition.partition);
        shared.progress.lock().ends.insert(directory, end.0);
        ends.insert(partition, end);
    }
    if shared.load.administers {
        administrator::finish(shared).await;
    }
    for group in shared.load.groups() {
        committed_offsets::wait_until_all_committed(shared, &client, group, &ends).await;
        group.checker(shared).check_processed(&shared.history, &stored);
    }
    if shared.load.workers > 0 {
        queue_load::finish(shared, &client).await;
    }
    match shared.load.has_lone {
        true if shared.load.has_operator => {
            operator::wait_until_balanced(shared, &client).await;
            wait_until_healthy(shared, &client).await;
            single_replica_topic::check_kept(shared, &client).await;
        }
        // The single-replica topic might have permanently lost its replica, in which case the cluster would
        // never become healthy.
        true => single_replica_topic::check(shared, &client).await,
        false => wait_until_healthy(shared, &client).await,
    }
    let mut history = shared.history.lock();
    stored.keys().for_each(|partition| history.check_complete_read(LAST_READER, partition));
    history.finish();
    shared.progress.lock().is_settled = true;
}

/// Waits until the cluster reports no problems. Every node must be ready, and every replica must be in sync and
/// free of corruption.
pub(super) async fn wait_until_healthy(shared: &Shared, client: &Client) {
    loop {
        match timeout(CALL_TIMEOUT, client.admin().cluster_status()).await {
            Ok(Ok(status)) if status.is_healthy => return,
            Ok(Ok(status)) => {
                let problems = [&status.unavailable, &status.under_replicated, &status.quarantined];
                let counts = problems.map(|problems| problems.as_ref().map_or(0, |problems| problems.count));
                let [unavailable, under_replicated, quarantined] = counts;
                shared.trace.note(format_args!(
                    "not healthy: {unavailable} partitions unavailable, {under_replicated} under-replicated, {quarantined} quarantined"
                ));
                let first = problems.iter().filter_map(|problems| problems.as_ref()?.partitions.first()).next();
                if let Some(PartitionProblem { topic, partition, reason, .. }) = first {
                    shared.trace.note(format_args!("{topic}-{partition}: {reason}"));
                }
            }
            Ok(Err(error)) => shared.trace.note(format_args!("no status: {error}")),
            Err(_) => shared.trace.note("no status in time"),
        }
        sleep(Duration::from_millis(500)).await;
    }
}

/// Writes one record and reads the entire partition. Returns the offsets of all records and the end offset.
async fn write_and_read(
    shared: &Shared,
    client: &Client,
    partition: &TopicPartition,
    record: RecordId,
) -> Result<(BTreeSet<Offset>, Offset), ClientError> {
    let producer = client.producer(ProducerConfig::default())?;
    // A record from an earlier attempt may still be appended after this one. The history accepts that order
    // only across a producer restart, so record a restart first.
    shared.history.lock().producer_restarted(record.producer);
    shared.history.lock().sending(record, partition, true);
    let sent =
        ProducerRecord { partition: Some(partition.partition), ..ProducerRecord::value(value_of(record, 0)) };
    let delivered = producer.send(&partition.topic, sent).await?.wait().await?;
    shared.history.lock().acknowledged(record, delivered.offset);

    let indexes = [partition.partition];
    let ends = client.admin().offsets(&partition.topic, &indexes, OffsetPlace::Latest).await?;
    let end = ends.first().copied().flatten().unwrap_or(Offset::ZERO);
    let config = ConsumerConfig::starting_at(StartPosition::Earliest);
    let mut consumer = client.consumer(&partition.topic, &indexes, config).await?;
    let (mut next, mut offsets) = (Offset::ZERO, BTreeSet::new());
    shared.history.lock().starts_reading(LAST_READER, partition, next);
    while next < end {
        let Some(batch) = consumer.next_batch().await? else { return Err(ClientError::Closed) };
        shared.history.lock().read(LAST_READER, partition, &read_batch(&batch));
        offsets.extend(batch.records.iter().map(|read| read.offset));
        next = batch.next_offset;
    }
    Ok((offsets, next))
}
