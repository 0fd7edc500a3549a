//! One pass: copies what Kafka had at the time of a survey, and the folder lacks.

use std::cell::Cell;
use std::time::Duration;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use highwater_archive::{ObjectWriter, Owner};
use highwater_types::{MetadataVersion, Offset, PointNumber, SystemRandom, TimestampMs, TopicId};
use tokio::sync::Semaphore;

use crate::MoveError;
use crate::batches::placeholder;
use crate::copied_topic::{CopiedPartition, CopiedTopic, Cursor};
use crate::fetch::LARGE_FETCH_BYTES;
use crate::folder::{Folder, ids_of};
use crate::kafka::Kafka;
use crate::settings::tombstone_lifetime_ms;
use crate::survey::{Partition, Survey, Topic};

/// The last pass has little of each partition, and mostly waits for the bucket.
pub(crate) const CONCURRENT_PARTITIONS: usize = 16;
const FIRST_FETCH_BYTES: i32 = 1 << 20;
/// Only this many partitions go beyond their first fetch at a time. Each fills one object in memory.
const CONCURRENT_OBJECTS: usize = 4;
/// Half of what a node writes, so that the last fetch fits too.
const OBJECT_BYTES: u64 = 32 << 20;
/// A killed pass repeats at most this time's work.
const SAVE_INTERVAL: Duration = Duration::from_secs(60);

pub(crate) struct Pass<'a> {
    pub(crate) kafka: &'a Kafka,
    pub(crate) folder: &'a Folder,
    pub(crate) survey: &'a Survey,
    /// The topics of the survey that have not moved yet.
    pub(crate) names: &'a [&'a String],
    pub(crate) copied_bytes: &'a Cell<u64>,
}

impl Pass<'_> {
    /// Makes the folder's topics fit Kafka's, in memory. Drops the copies that are no longer true (M5).
    pub(crate) async fn reconcile(&self) -> Result<(), MoveError> {
        self.folder.topics.borrow_mut().retain(|name, _| self.survey.all_names.contains(name));
        for name in self.names {
            self.adopt(name, &self.survey.topics[*name]);
        }
        stream::iter(self.partitions())
            .map(Ok)
            .try_for_each_concurrent(CONCURRENT_PARTITIONS, |it| self.check(it))
            .await
    }

    /// The caller saves the folder afterwards, also after an error.
    pub(crate) async fn copy(&self) -> Result<(), MoveError> {
        let turns = Semaphore::new(CONCURRENT_OBJECTS);
        let partitions = stream::iter(self.partitions()).map(Ok);
        let copying =
            partitions.try_for_each_concurrent(CONCURRENT_PARTITIONS, |it| self.copy_partition(it, &turns));
        let saving = async {
            loop {
                tokio::time::sleep(SAVE_INTERVAL).await;
                self.folder.save(&[]).await?;
            }
        };
        tokio::select! {
            copied = copying => copied,
            failed = saving => failed,
        }
    }

    fn partitions(&self) -> impl Iterator<Item = &Partition> {
        self.names.iter().flat_map(|name| &self.survey.topics[*name].partitions)
    }

    fn adopt(&self, name: &str, Topic { id, settings, partitions }: &Topic) {
        let mut topics = self.folder.topics.borrow_mut();
        let known = topics
            .remove(name)
            .filter(|it| it.kafka_id == id.to_string() && it.partitions.len() <= partitions.len())
            // Under the former settings, a tombstone may have expired that the present ones would keep.
            .filter(|it| tombstone_lifetime_ms(&it.settings) == tombstone_lifetime_ms(&settings.overrides));
        let mut copy = known.unwrap_or_else(|| CopiedTopic {
            id: TopicId::draw(&SystemRandom).0.to_string(),
            kafka_id: id.to_string(),
            settings: Default::default(),
            partitions: Vec::new(),
            final_point: None,
        });
        let added = &partitions[copy.partitions.len()..];
        copy.final_point.take_if(|_| !added.is_empty() || copy.settings != settings.overrides);
        copy.partitions
            .extend(added.iter().map(|partition| CopiedPartition::new(partition.start, self.survey.began_at)));
        copy.settings.clone_from(&settings.overrides);
        topics.insert(name.to_owned(), copy);
    }

    async fn check(&self, partition: &Partition) -> Result<(), MoveError> {
        let (Cursor { next, epoch, checksum, .. }, complete_at_ms) =
            self.with(partition, |copy| (copy.cursor, copy.complete_at_ms));
        let (next, now, topic) = (Offset(next), self.survey.began_at, &self.survey.topics[&partition.topic]);
        let lifetime_ms = tombstone_lifetime_ms(&topic.settings.overrides);
        let may_lack_tombstone =
            next < partition.end && lifetime_ms.is_some_and(|ms| now.0 - complete_at_ms > ms);
        if next < partition.start
            || may_lack_tombstone
            || partition.is_truncated(self.kafka, next, epoch).await?
            || (topic.id.is_nil() && partition.may_be_recreated(self.kafka, next, checksum).await?)
        {
            self.change(partition, |copy| *copy = CopiedPartition::new(partition.start, now));
        }
        self.with(partition, |copy| copy.delete_before(partition.start));
        Ok(())
    }

    async fn copy_partition(&self, partition: &Partition, turns: &Semaphore) -> Result<(), MoveError> {
        let (mut cursor, mut writer, mut turn) =
            (self.with(partition, |copy| copy.cursor), ObjectWriter::default(), None);
        while cursor.next < partition.stable_end.0 {
            let bytes_max = if turn.is_some() { LARGE_FETCH_BYTES } else { FIRST_FETCH_BYTES };
            let committed = partition.fetch(self.kafka, Offset(cursor.next), bytes_max).await?;
            for batch in committed.batches {
                let offset = batch.base_offset();
                cursor.pass(&batch);
                writer.append(batch).map_err(|reason| MoveError::Record {
                    partition: partition.to_string(),
                    offset,
                    reason,
                })?;
            }
            (cursor.next, cursor.epoch, cursor.checksum) =
                (committed.next.0, committed.epoch, committed.checksum);
            let is_done = committed.next >= partition.stable_end;
            if is_done || writer.file().size >= OBJECT_BYTES {
                self.upload(partition, std::mem::take(&mut writer), cursor).await?;
            }
            if !is_done && turn.is_none() {
                turn = Some(turns.acquire().await);
            }
        }
        // Kafka compacts nothing beyond an open transaction, so later tombstones begin to expire only after the survey.
        self.with(partition, |copy| copy.complete_at_ms = self.survey.began_at.0);
        Ok(())
    }

    async fn upload(
        &self,
        partition: &Partition,
        mut writer: ObjectWriter,
        cursor: Cursor,
    ) -> Result<(), MoveError> {
        if writer.file().offsets().end.0 < cursor.next {
            let last = placeholder(Offset(cursor.next - 1), TimestampMs(cursor.last_time_ms));
            writer.append(last).expect("a new batch is intact");
        }
        let id = ids_of(&self.folder.topics.borrow()[&partition.topic])
            .nth(partition.index as usize)
            .expect("endless");
        // No cluster deletes from this folder, so only the random part of a key matters.
        let key = self.folder.archive.new_key(id, Owner::RestorePoint(PointNumber::FIRST), MetadataVersion(0));
        let object = self.folder.archive.upload(key, writer).await?.expect("it has a batch or a placeholder");
        self.copied_bytes.set(self.copied_bytes.get() + object.file.size);
        self.change(partition, |copy| {
            copy.cursor = cursor;
            copy.objects.push(object);
        });
        Ok(())
    }

    /// After this, the topic needs a new final point.
    fn change(&self, partition: &Partition, change: impl FnOnce(&mut CopiedPartition)) {
        self.with(partition, change);
        self.folder.topics.borrow_mut().get_mut(&partition.topic).expect("it was adopted").final_point = None;
    }

    fn with<T>(&self, partition: &Partition, work: impl FnOnce(&mut CopiedPartition) -> T) -> T {
        let mut topics = self.folder.topics.borrow_mut();
        work(
            &mut topics.get_mut(&partition.topic).expect("it was adopted").partitions[partition.index as usize],
        )
    }
}
