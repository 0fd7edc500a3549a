//! Reads the decoded records of one partition, on either side, while that side deletes old ones.

use std::cell::Cell;
use std::collections::VecDeque;

use highwater_archive::{Archive, ObjectRecord};
use highwater_client::{Admin, Consumer};
use highwater_records::{Batch, Record};
use highwater_types::{Clock as _, Offset, SystemClock, TimestampMs};

use crate::MoveError;
use crate::fetch::LARGE_FETCH_BYTES;
use crate::kafka::Kafka;
use crate::survey::{Partition, read_bounds};

/// Kafka Streams deletes the records of such a topic as soon as it has read them.
const REPARTITION_SUFFIX: &str = "-repartition";

pub(super) struct KafkaReader<'a> {
    kafka: &'a Kafka,
    /// With the bounds that were read last.
    pub(super) partition: Partition,
    next: Offset,
    decoded: Decoded,
    count: &'a Cell<u64>,
}

pub(super) struct CopyReader<'a> {
    partition: &'a Partition,
    source: CopySource<'a>,
    decoded: Decoded,
}

enum CopySource<'a> {
    Bucket(&'a Archive, VecDeque<ObjectRecord>),
    /// The consumer is `None` at the end.
    Highwater(Option<Box<Consumer>>, Admin),
}

/// What Highwater has done to a moved partition.
#[derive(Clone, Copy)]
pub(super) struct Deletions {
    /// Inclusive.
    pub(super) start: Offset,
    /// Exclusive.
    pub(super) end: Offset,
    /// Retention may have deleted the records that are older.
    pub(super) kept_since: TimestampMs,
}

/// Decodes one batch at a time.
#[derive(Default)]
struct Decoded {
    batches: VecDeque<Batch>,
    records: VecDeque<Record>,
}

impl<'a> KafkaReader<'a> {
    /// `count` grows with each record.
    pub(super) async fn open(
        kafka: &'a Kafka,
        partition: Partition,
        count: &'a Cell<u64>,
    ) -> Result<Self, MoveError> {
        let mut reader = Self { kafka, partition, next: Offset::ZERO, decoded: Decoded::default(), count };
        reader.update_bounds().await?;
        Ok(reader)
    }

    /// Skips what Kafka has deleted. Returns whether there is more to read.
    pub(super) async fn update_bounds(&mut self) -> Result<bool, MoveError> {
        read_bounds(self.kafka, vec![&mut self.partition]).await?;
        self.next = self.next.max(self.partition.start);
        Ok(self.next < self.partition.stable_end)
    }

    pub(super) async fn next(&mut self) -> Result<Option<Record>, MoveError> {
        loop {
            if let Some(record) = self.decoded.pop(&self.partition)? {
                self.count.set(self.count.get() + 1);
                return Ok(Some(record));
            }
            let from = self.next;
            if from >= self.partition.stable_end {
                return Ok(None);
            }
            match self.partition.fetch(self.kafka, from, LARGE_FETCH_BYTES).await {
                Ok(committed) => (self.next, self.decoded.batches) = (committed.next, committed.batches.into()),
                Err(error) if error.is_out_of_range() => {
                    self.update_bounds().await?;
                    if self.next == from {
                        return Err(error);
                    }
                }
                Err(error) => return Err(error),
            }
        }
    }
}

impl<'a> CopyReader<'a> {
    pub(super) fn of_objects(
        partition: &'a Partition,
        archive: &'a Archive,
        objects: Vec<ObjectRecord>,
    ) -> Self {
        Self { partition, source: CopySource::Bucket(archive, objects.into()), decoded: Decoded::default() }
    }

    pub(super) fn of_topic(partition: &'a Partition, consumer: Consumer, admin: Admin) -> Self {
        Self {
            partition,
            source: CopySource::Highwater(Some(Box::new(consumer)), admin),
            decoded: Decoded::default(),
        }
    }

    pub(super) async fn next(&mut self) -> Result<Option<Record>, MoveError> {
        loop {
            if let Some(record) = self.decoded.pop(self.partition)? {
                return Ok(Some(record));
            }
            match &mut self.source {
                CopySource::Bucket(archive, objects) => {
                    let Some(object) = objects.pop_front() else { return Ok(None) };
                    let batches = archive.examine(&object).await?.batches;
                    self.decoded.batches = batches.into_iter().filter(|it| !it.is_control()).collect();
                }
                CopySource::Highwater(open, _) => {
                    let Some(consumer) = open else { return Ok(None) };
                    let batch = consumer.next_batch().await?;
                    open.take_if(|_| {
                        batch.as_ref().is_none_or(|batch| batch.next_offset >= batch.high_watermark)
                    });
                    self.decoded.records = batch.map(|batch| batch.records.into()).unwrap_or_default();
                }
            }
        }
    }

    /// Asks Highwater anew. Returns `None` for the bucket, where nothing is deleted.
    pub(super) async fn deletions(&self) -> Result<Option<Deletions>, MoveError> {
        let CopySource::Highwater(_, admin) = &self.source else { return Ok(None) };
        let topic = admin.describe_topic(&self.partition.topic, true).await?;
        let offsets =
            topic.partitions.get(self.partition.index as usize).and_then(|partition| partition.offsets);
        let offsets =
            offsets.ok_or_else(|| MoveError::NoAnswer { what: format!("{} in Highwater", self.partition) })?;
        let limit = |name: &str| {
            let value = &topic.configs.iter().find(|config| config.name == name)?.value;
            value.parse::<i64>().ok().filter(|limit| *limit >= 0)
        };
        let kept_since = match limit("retention.ms") {
            _ if limit("retention.bytes").is_some() || topic.name.ends_with(REPARTITION_SUFFIX) => i64::MAX,
            Some(ms) => SystemClock.now().0.saturating_sub(ms),
            None => i64::MIN,
        };
        let (start, end) = (Offset(offsets.log_start_offset), Offset(offsets.high_watermark));
        Ok(Some(Deletions { start, end, kept_since: TimestampMs(kept_since) }))
    }
}

impl Decoded {
    fn pop(&mut self, partition: &Partition) -> Result<Option<Record>, MoveError> {
        while self.records.is_empty()
            && let Some(batch) = self.batches.pop_front()
        {
            let failed = |reason| MoveError::Record {
                partition: partition.to_string(),
                offset: batch.base_offset(),
                reason,
            };
            self.records = batch.records().collect::<Result<_, _>>().map_err(failed)?;
        }
        Ok(self.records.pop_front())
    }
}
