//! Tells late markers from late records, in topics that have moved (M1).
//!
//! Kafka ends a dead producer's transaction with a marker in each partition that the producer had announced. Where it had
//! written nothing yet, no open transaction showed, so that marker can follow `--finish`.

use std::collections::BTreeSet;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use highwater_types::Offset;

use crate::MoveError;
use crate::fetch::ONE_BATCH_BYTES;
use crate::folder::Folder;
use crate::kafka::Kafka;
use crate::pass::CONCURRENT_PARTITIONS;
use crate::survey::{Partition, Survey};

impl Survey {
    /// Lets each moved partition end where its copy does, unless Kafka has got a record since, or may still commit one.
    /// `existing` are Highwater's topics.
    pub(crate) async fn ignore_late_markers(
        &mut self,
        kafka: &Kafka,
        folder: &Folder,
        existing: &BTreeSet<String>,
    ) -> Result<(), MoveError> {
        let mut moved = Vec::new();
        for (name, topic) in self.topics.iter_mut().filter(|(name, _)| folder.has_moved(name, existing)) {
            let copies = folder.topics.borrow();
            let ends = copies[name].partitions.iter().map(|copy| copy.next());
            moved.extend(topic.partitions.iter_mut().zip(ends));
        }
        let lower = async |(partition, end): (&mut Partition, Offset)| {
            if has_no_record_from(partition, kafka, end).await? {
                (partition.stable_end, partition.end) = (end, end);
            }
            Ok(())
        };
        stream::iter(moved).map(Ok).try_for_each_concurrent(CONCURRENT_PARTITIONS, lower).await
    }
}

async fn has_no_record_from(partition: &Partition, kafka: &Kafka, mut next: Offset) -> Result<bool, MoveError> {
    if !(partition.start..=partition.end).contains(&next) || partition.stable_end < partition.end {
        return Ok(false);
    }
    while next < partition.end {
        let committed = partition.fetch(kafka, next, ONE_BATCH_BYTES).await?;
        if !committed.batches.is_empty() {
            return Ok(false);
        }
        next = committed.next;
    }
    Ok(true)
}
