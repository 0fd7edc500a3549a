//! Compares Kafka with the copy: in the bucket, or in Highwater once a topic has moved.

mod comparison;
mod reader;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, HashSet};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use highwater_client::{ConsumerConfig, OutOfRange, StartPosition};
use highwater_types::wording::counted;
use highwater_types::{Clock as _, PartitionIndex, SystemClock};

use self::comparison::Comparison;
use self::reader::{CopyReader, KafkaReader};
use crate::mover::Situation;
use crate::settings::tombstone_lifetime_ms;
use crate::survey::Partition;
use crate::{MoveError, Mover, Report};

/// Each has one object in memory, and the keys of a compacted partition.
const CONCURRENT_PARTITIONS: usize = 4;

/// What has been compared so far.
#[derive(Default)]
pub(crate) struct Compared {
    /// Those of each finished partition, by its topic and its index.
    differences: RefCell<BTreeMap<(String, i32), Vec<String>>>,
    records: Cell<u64>,
}

impl Compared {
    pub(crate) fn partitions(&self) -> usize {
        self.differences.borrow().len()
    }
}

impl Mover {
    pub(crate) async fn verify(&self, situation: &Situation<'_>, report: &mut Report) -> Result<(), MoveError> {
        let (belongings, Compared { differences, records }) =
            (self.belongings(situation, report).await?, &self.compared);
        let compare = async |partition: &Partition| {
            let key = (partition.topic.clone(), partition.index);
            if !differences.borrow().contains_key(&key) {
                self.activity.replace(format!("compared {}", counted(records.get(), "record")));
                let found = self.compare(situation, partition).await?;
                differences
                    .borrow_mut()
                    .insert(key, found.iter().map(|it| format!("{partition}: {it}")).collect());
            }
            Ok::<_, MoveError>(())
        };
        stream::iter(situation.survey.partitions())
            .map(Ok)
            .try_for_each_concurrent(CONCURRENT_PARTITIONS, compare)
            .await?;
        report.problems.extend(differences.borrow().values().flatten().cloned());
        report.compared_records = records.get();
        if !situation.survey.topics.keys().any(|name| situation.has_moved(name)) {
            if !report.problems.is_empty() {
                report.problems.push(remedy(situation));
            }
            return Ok(());
        }
        let admin = self.client.admin();
        for group in belongings.groups.all.iter().filter(|group| group.oddity().is_none()) {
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

    async fn compare(
        &self,
        situation: &Situation<'_>,
        partition: &Partition,
    ) -> Result<Vec<String>, MoveError> {
        let (Partition { topic, index, .. }, folder) = (partition, situation.folder);
        let copy = folder.topics.borrow().get(topic).and_then(|copy| {
            copy.partitions
                .get(*index as usize)
                .map(|copy| (copy.next(), copy.objects.clone(), copy.complete_at_ms))
        });
        let Some((end, objects, complete_at_ms)) = copy else {
            return Ok(vec!["it has not been copied yet".to_owned()]);
        };
        let copy = if situation.has_moved(topic) {
            if end != partition.end {
                return Ok(vec![format!(
                    "it has moved up to offset {end}, but Kafka now ends at {}",
                    partition.end
                )]);
            }
            let config = ConsumerConfig {
                out_of_range: OutOfRange::Earliest,
                ..ConsumerConfig::starting_at(StartPosition::Earliest)
            };
            let consumer =
                self.client.consumer(topic, &[PartitionIndex(index.cast_unsigned())], config).await?;
            CopyReader::of_topic(partition, consumer, self.client.admin())
        } else {
            CopyReader::of_objects(partition, &folder.archive, objects)
        };
        // The survey may be hours old.
        let kafka = KafkaReader::open(&self.kafka, partition.clone(), &self.compared.records).await?;
        let comparison = Comparison { kafka, copy, end };
        match tombstone_lifetime_ms(&situation.survey.topics[topic].settings.overrides) {
            Some(lifetime_ms) => comparison.of_keys(SystemClock.now().0 - complete_at_ms > lifetime_ms).await,
            None => comparison.of_records().await,
        }
    }
}

/// Says how to mend a copy that differs. A moved topic may still read from the folder, also if the options leave it out.
fn remedy(situation: &Situation<'_>) -> String {
    let folder = situation.folder;
    if folder.topics.borrow().keys().any(|name| situation.has_moved(name)) {
        return "run the copy again; keep the folder in the bucket, because other topics have moved from it"
            .to_owned();
    }
    format!(
        "run the copy again; if a difference stays, delete the folder {} in the bucket, and start over",
        folder.archive.cluster()
    )
}
