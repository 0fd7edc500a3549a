//! Compares Kafka's decoded records with those of the copy: in the bucket, or in Highwater once a topic has moved.
//!
//! Both sides compact at their own pace, so of a compacted topic only the last record of each key counts.

use std::cell::Cell;
use std::collections::{HashMap, HashSet, VecDeque};
use std::hash::{BuildHasher as _, RandomState};
use std::ops::Range;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use highwater_archive::{Archive, ObjectRecord};
use highwater_client::{Consumer, ConsumerConfig, StartPosition};
use highwater_records::{Batch, Record};
use highwater_types::wording::counted;
use highwater_types::{Offset, PartitionIndex};

use crate::fetch::LARGE_FETCH_BYTES;
use crate::kafka::Kafka;
use crate::mover::Situation;
use crate::settings::tombstone_lifetime_ms;
use crate::survey::Partition;
use crate::{MoveError, Mover, Report};

/// Each has one object in memory, and the keys of a compacted partition.
const CONCURRENT_PARTITIONS: usize = 4;

/// The records of one side, from Kafka's log start on.
struct Reader<'a> {
    partition: &'a Partition,
    side: Side<'a>,
    batches: VecDeque<Batch>,
    records: VecDeque<Record>,
}

enum Side<'a> {
    /// With the next offset.
    Kafka(&'a Kafka, Offset, &'a Cell<u64>),
    Bucket(&'a Archive, VecDeque<ObjectRecord>),
    /// `None` at the end.
    Highwater(Option<Box<Consumer>>),
}

impl Mover {
    pub(crate) async fn verify(&self, situation: &Situation<'_>, report: &mut Report) -> Result<(), MoveError> {
        let (belongings, compared) = (self.belongings(situation, report).await?, Cell::new(0));
        let comparisons = stream::iter(situation.survey.partitions()).map(async |partition| {
            self.activity.replace(format!("compared {}", counted(compared.get(), "record")));
            let difference = self.compare(situation, partition, &compared).await?;
            Ok::<_, MoveError>(difference.map(|difference| format!("{partition}: {difference}")))
        });
        let differences: Vec<_> = comparisons.buffered(CONCURRENT_PARTITIONS).try_collect().await?;
        report.problems.extend(differences.into_iter().flatten());
        report.compared_records = compared.get();
        if !situation.survey.topics.keys().any(|name| situation.has_moved(name)) {
            if !report.problems.is_empty() {
                report.problems.push(remedy(situation));
            }
            return Ok(());
        }
        let admin = self.client.admin();
        for group in &belongings.groups.all {
            if !group.missing(&admin, |topic| situation.has_moved(topic)).await?.is_empty() {
                report.problems.push(format!(
                    "Highwater has lower offsets of the group {} than Kafka, or none: set them with `highwater group reset`",
                    group.name
                ));
            }
        }
        let present: HashSet<_> = admin.list_access_rules().await?.into_iter().collect();
        let missing = belongings.rules.all.iter().filter(|rule| !present.contains(*rule));
        report
            .problems
            .extend(missing.map(|rule| format!("Highwater lacks a rule of {} for {}", rule.user, rule.name)));
        Ok(())
    }

    /// Returns the first difference.
    async fn compare(
        &self,
        situation: &Situation<'_>,
        partition: &Partition,
        compared: &Cell<u64>,
    ) -> Result<Option<String>, MoveError> {
        let (Partition { topic, index, .. }, folder) = (partition, situation.folder);
        let copy = folder.topics.borrow().get(topic).and_then(|copy| {
            copy.partitions.get(*index as usize).map(|copy| (copy.next(), copy.objects.clone()))
        });
        let Some((end, objects)) = copy else { return Ok(Some("no pass has copied it".to_owned())) };
        let side = if situation.has_moved(topic) {
            if end != partition.end {
                return Ok(Some(format!(
                    "it has moved up to offset {end}, but Kafka now ends at {}",
                    partition.end
                )));
            }
            let (indexes, config) =
                ([PartitionIndex(index.cast_unsigned())], ConsumerConfig::starting_at(StartPosition::Earliest));
            Side::Highwater(Some(Box::new(self.client.consumer(topic, &indexes, config).await?)))
        } else {
            Side::Bucket(&folder.archive, objects.into())
        };
        let sides = [Side::Kafka(&self.kafka, partition.start, compared), side];
        let readers =
            sides.map(|side| Reader { partition, side, batches: VecDeque::new(), records: VecDeque::new() });
        match tombstone_lifetime_ms(&situation.survey.topics[topic].settings.overrides) {
            Some(_) => compare_keys(readers, end).await,
            None => compare_records(readers, partition.start..end).await,
        }
    }
}

/// Says how to mend a copy that differs. A moved topic may still read from the folder, also if `--topics` leaves it out.
fn remedy(situation: &Situation<'_>) -> String {
    let folder = situation.folder;
    if folder.topics.borrow().keys().any(|name| situation.has_moved(name)) {
        return "run another pass; keep the folder in the bucket, because other topics have moved from it"
            .to_owned();
    }
    format!(
        "run another pass; if a difference stays, delete the folder {} in the bucket, and copy again",
        folder.archive.cluster()
    )
}

async fn compare_records(
    [mut kafka, mut copy]: [Reader<'_>; 2],
    offsets: Range<Offset>,
) -> Result<Option<String>, MoveError> {
    let is_copied = |record: &Record| offsets.contains(&record.offset);
    loop {
        let difference = match (kafka.next().await?.filter(is_copied), copy.next().await?.filter(is_copied)) {
            (None, None) => return Ok(None),
            (theirs, own) if theirs == own => continue,
            (Some(theirs), Some(own)) if theirs.offset == own.offset => {
                format!("offset {} differs", own.offset)
            }
            (Some(theirs), Some(own)) if own.offset < theirs.offset => {
                format!("only the copy has offset {}", own.offset)
            }
            (None, Some(own)) => format!("only the copy has offset {}", own.offset),
            (Some(theirs), _) => format!("the copy lacks offset {}", theirs.offset),
        };
        return Ok(Some(difference));
    }
}

/// Leaves out the keys that either side has got again from `end` on.
async fn compare_keys(readers: [Reader<'_>; 2], end: Offset) -> Result<Option<String>, MoveError> {
    let (hasher, mut last) = (RandomState::new(), HashMap::<u64, [Option<(Offset, u64)>; 2]>::new());
    for (side, mut reader) in readers.into_iter().enumerate() {
        while let Some(Record { offset, timestamp, key, value, headers }) = reader.next().await? {
            let headers: Vec<_> = headers.iter().map(|header| (&header.key, &header.value)).collect();
            let contents = (value.is_some() || offset >= end)
                .then(|| (offset, hasher.hash_one((timestamp.0, &value, headers))));
            last.entry(hasher.hash_one(key)).or_default()[side] = contents;
        }
    }
    let differing = last.into_values().filter(|[theirs, own]| theirs != own).filter_map(|both| {
        both.into_iter().flatten().map(|(offset, _)| offset).max().filter(|offset| *offset < end)
    });
    Ok(differing.min().map(|offset| format!("the key of offset {offset} has another last value")))
}

impl Reader<'_> {
    async fn next(&mut self) -> Result<Option<Record>, MoveError> {
        loop {
            if let Some(record) = self.records.pop_front() {
                if record.offset < self.partition.start {
                    continue;
                }
                if let Side::Kafka(.., compared) = self.side {
                    compared.set(compared.get() + 1);
                }
                return Ok(Some(record));
            }
            if let Some(batch) = self.batches.pop_front() {
                let failed = |reason| MoveError::Record {
                    partition: self.partition.to_string(),
                    offset: batch.base_offset(),
                    reason,
                };
                self.records = batch.records().collect::<Result<_, _>>().map_err(failed)?;
            } else if !self.read().await? {
                return Ok(None);
            }
        }
    }

    /// Returns false at the end.
    async fn read(&mut self) -> Result<bool, MoveError> {
        match &mut self.side {
            Side::Kafka(kafka, next, _) if *next < self.partition.stable_end => {
                let committed = self.partition.fetch(kafka, *next, LARGE_FETCH_BYTES).await?;
                (*next, self.batches) = (committed.next, committed.batches.into());
            }
            Side::Bucket(archive, objects) => {
                let Some(object) = objects.pop_front() else { return Ok(false) };
                self.batches =
                    archive.examine(&object).await?.batches.into_iter().filter(|it| !it.is_control()).collect();
            }
            Side::Highwater(Some(consumer)) => {
                let batch = consumer.next_batch().await?;
                if batch.as_ref().is_none_or(|batch| batch.next_offset >= batch.high_watermark) {
                    self.side = Side::Highwater(None);
                }
                self.records = batch.map(|batch| batch.records.into()).unwrap_or_default();
            }
            Side::Kafka(..) | Side::Highwater(None) => return Ok(false),
        }
        Ok(true)
    }
}
