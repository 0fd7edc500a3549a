//! Reads one or several topics without a group, each until its own end.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use highwater_client::{Client, ClientError, ConsumedBatch, Consumer, ConsumerConfig, StartPosition};
use highwater_types::PartitionIndex;

use super::ConsumeArgs;
use super::range::{self, StopConditions};
use crate::error::CliError;

/// Maximum age of a topic's metadata. New partitions are discovered within this time.
const METADATA_AGE_MAX: Duration = Duration::from_secs(5);

pub(super) struct Readers {
    /// Those that have not reached their end.
    open: Vec<Reader>,
    /// Number of records still allowed by `--count`, for all topics together.
    records_left: Option<u64>,
}

struct Reader {
    topic: Arc<str>,
    consumer: Consumer,
    stop: StopConditions,
}

impl Readers {
    pub(super) async fn open(args: &ConsumeArgs, client: &Client) -> Result<Self, CliError> {
        let mut open = Vec::new();
        for topic in &args.topics {
            open.push(Reader::open(topic, args, client).await?);
        }
        range::note_start_at_end(args);
        open.retain(|reader| !reader.stop.are_reached());
        Ok(Self { open, records_left: args.count })
    }

    pub(super) fn are_done(&self) -> bool {
        self.open.is_empty() || self.records_left == Some(0)
    }

    pub(super) fn last_error(&self) -> Option<ClientError> {
        self.open.iter().find_map(|reader| reader.consumer.last_error())
    }

    /// Returns a topic with those records of its next batch that are to be printed. Cancel-safe.
    pub(super) async fn next_batch(&mut self) -> Result<Option<(Arc<str>, ConsumedBatch)>, ClientError> {
        // A busy topic must not starve the others.
        self.open.rotate_left(1);
        let (index, batch) = {
            let mut waiting: Vec<_> =
                self.open.iter_mut().map(|reader| Box::pin(reader.consumer.next_batch())).collect();
            poll_fn(|context| {
                let mut polled = waiting
                    .iter_mut()
                    .enumerate()
                    .map(|(index, next)| next.as_mut().poll(context).map(|batch| (index, batch)));
                polled.find(Poll::is_ready).unwrap_or(Poll::Pending)
            })
            .await
        };
        let Some(mut batch) = batch? else {
            self.open.remove(index);
            return Ok(None);
        };
        let Reader { topic, stop, .. } = &mut self.open[index];
        let taken = range::take_counted(stop.take(&batch), &mut self.records_left).len();
        stop.advance(&batch);
        batch.records.truncate(taken);
        let topic = Arc::clone(topic);
        if stop.are_reached() {
            self.open.remove(index);
        }
        Ok(Some((topic, batch)))
    }
}

impl Reader {
    async fn open(topic: &str, args: &ConsumeArgs, client: &Client) -> Result<Self, CliError> {
        let mut partitions: Vec<_> = args.partitions.iter().copied().map(PartitionIndex).collect();
        if partitions.is_empty() {
            let topic = client.admin().describe_topic(topic, false).await?;
            partitions = topic.partitions.iter().map(|partition| PartitionIndex(partition.partition)).collect();
        }
        // The start comes first, or the last records of a busy partition would lie behind the end.
        let (start, start_offsets) = range::start_positions(topic, args, &partitions, client).await?;
        let end_offsets = range::end_offsets(topic, args, &partitions, client).await?;
        let config = ConsumerConfig {
            retry_for: Some(args.retry_for),
            metadata_age_max: METADATA_AGE_MAX,
            ..ConsumerConfig::starting_at(start)
        };
        // An empty list makes the consumer also read partitions that are added later. Such partitions have no end
        // offset. If the command has to stop at end offsets, list the existing partitions instead.
        let follows_new_partitions = args.partitions.is_empty() && end_offsets.is_none();
        let assigned = if follows_new_partitions { &[] } else { partitions.as_slice() };
        let mut consumer = client.consumer(topic, assigned, config).await?;
        for (partition, offset) in start_offsets {
            consumer.seek(partition, StartPosition::Offset(offset))?;
        }
        Ok(Self { topic: topic.into(), consumer, stop: StopConditions { records_left: None, end_offsets } })
    }
}
