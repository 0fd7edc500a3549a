//! Reads the recreated topic from the start. When the topic is deleted, the consumer gets an error and moves
//! on to the next incarnation.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_checker::{Reader, Violation};
use highwater_client::{Client, ClientError, ConsumerConfig, StartPosition};
use highwater_types::{Offset, PartitionIndex};
use tokio::time::sleep;

use super::{POLL_INTERVAL, incarnation_of, is_topic_gone};
use crate::consumers::report_read;
use crate::run_state::RunState;
use crate::test_partition::TestPartition;
use crate::topics::{FIRST_INCARNATION, RECREATED};

pub(super) const READER: Reader = Reader { name: "consumer of the recreated topic", number: 0 };

/// Reads each incarnation of the topic in turn until the task is aborted.
pub(super) async fn read_forever(client: Client, state: Arc<RunState>) {
    loop {
        match read(&client, &state).await {
            Err(error) if !is_topic_gone(&error) && !error.is_retriable() => {
                let what = format!("{}: a consumer returned: {error}", RECREATED.name);
                state.add(Violation::ErrorSurfaced, what);
            }
            _ => sleep(POLL_INTERVAL).await,
        }
    }
}

/// Reads the current incarnation until it is deleted.
async fn read(client: &Client, state: &RunState) -> Result<(), ClientError> {
    let config = ConsumerConfig::starting_at(StartPosition::Earliest);
    let mut consumer = client.consumer(RECREATED.name, &[], config).await?;
    let mut topics: BTreeMap<PartitionIndex, usize> = BTreeMap::new();
    while let Some(batch) = consumer.next_batch().await? {
        let Some(first) = batch.records.first() else { continue };
        // The first record of a partition identifies the incarnation. All later records must belong to the
        // same one.
        let topic = *topics.entry(batch.partition).or_insert_with(|| {
            let topic = incarnation_of(first.value.as_deref().unwrap_or_default()).unwrap_or(FIRST_INCARNATION);
            let partition = TestPartition { topic, partition: batch.partition.0 };
            state.history.lock().starts_reading(READER, &partition, Offset::ZERO);
            topic
        });
        report_read(state, READER, topic, &batch);
    }
    Ok(())
}
