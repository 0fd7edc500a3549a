//! Reads the whole topic after the last record has been sent, and adds the records to the history.

use std::time::Duration;

use highwater_checker::{History, ReadBatch, Reader, RecordId};
use highwater_cli::error::CliError;
use highwater_client::{Client, ConsumerConfig, StartPosition};
use highwater_types::{Offset, PartitionIndex};
use tokio::time::timeout;

use super::producers::partition_name;
use super::record;

/// Timeout for receiving the next batch from a partition. It is short enough that the step does not time out,
/// even if this timeout expires for every partition.
const SILENCE_MAX: Duration = Duration::from_secs(8);

/// Reads each partition from its first record up to the high watermark, and at least up to the last
/// acknowledged record. Returns the total number of records read.
pub(super) async fn read_back(
    client: &Client,
    topic: &str,
    partitions: u32,
    history: &mut History<String>,
) -> Result<u64, CliError> {
    let mut records = 0;
    for partition in 0..partitions {
        let (name, reader) = (partition_name(partition), Reader { name: "consumer", number: partition });
        let acknowledged_end = history.acknowledged_end(&name);
        history.starts_reading(reader, &name, Offset::ZERO);
        let config = ConsumerConfig::starting_at(StartPosition::Earliest);
        let mut consumer = client.consumer(topic, &[PartitionIndex(partition)], config).await?;
        // If this times out, the history reports the missing records as lost.
        while let Ok(batch) = timeout(SILENCE_MAX, consumer.next_batch()).await {
            let Some(batch) = batch? else { break };
            let record_id = |read: &highwater_client::Record| {
                let number = record::number_of(partition, read.key.as_deref(), read.value.as_deref())?;
                Some(RecordId { producer: partition, number })
            };
            let read = ReadBatch {
                records: batch.records.iter().map(|read| (read.offset, record_id(read))).collect(),
                next_offset: batch.next_offset,
                high_watermark: batch.high_watermark,
            };
            records += read.records.len() as u64;
            history.read(reader, &name, &read);
            // A lagging replica can report a high watermark below the last acknowledged record, so do not stop
            // before that record.
            if batch.next_offset >= batch.high_watermark && batch.next_offset >= acknowledged_end {
                break;
            }
        }
        history.check_complete_read(reader, &name);
    }
    Ok(records)
}
