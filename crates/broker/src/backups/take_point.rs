//! Takes restore points (B3): [cuts](super::cut) the cluster's state, lets the partitions upload their records up to
//! there, writes the point, and records it in the metadata.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_archive::{PartitionEntry, RestorePoint};
use highwater_controller::{BackupChange, FeatureLevel, MetadataImage, PartitionPhase, codec};
use highwater_transactions::TransactionFilter;
use highwater_types::topic_name::GROUPS_TOPIC;
use highwater_types::{RestorePointId, TimestampMs, TopicId};
use tokio::time::timeout;

use super::calls::{Step, WantedPoint};
use super::cut::Cut;
use super::draft::Draft;
use super::gather::{ANSWER_WAIT, Entries, partitions_of};
use super::{Backups, metadata_of, unavailable};
use crate::error::BrokerError;

/// The second cut has little left to upload, so it rarely meets another change.
const CUTS_MAX: u32 = 3;

/// What a restore point will have. All its objects are durable.
struct Contents {
    at: TimestampMs,
    image: Arc<MetadataImage>,
    entries: Entries,
    stale_partitions: u32,
    is_consistent: bool,
}

impl Backups {
    pub(super) async fn take_point(&self, wanted: WantedPoint, draft: &mut Draft) -> Result<(), BrokerError> {
        self.prepare_bucket(wanted).await?;
        let (archive, before) = (self.archive()?, self.cluster.image());
        let (number, is_restorable) = (before.backup().next_number(), before.settings().is_backup_enabled());
        let previous = self.previous_point(before.backup().newest, wanted.is_full).await?;
        let Contents { at, image, entries, stale_partitions, is_consistent } = if is_restorable {
            self.load_draft(draft, number).await?;
            self.capture_all(draft, &previous).await?
        } else {
            let (at, entries) =
                (self.clock.now(), self.gather(Step::Inventory.into(), partitions_of(&before)).await?);
            Contents { at, image: Arc::clone(&before), entries, stale_partitions: 0, is_consistent: false }
        };
        let id = RestorePointId {
            cluster: archive.cluster(),
            number,
            at: at.max(TimestampMs(wanted.since_ms)),
            nonce: self.random.next_u64() as u32,
            is_restorable,
        };
        // An earlier point may have seen transactions that have expired since.
        let may_tear_transactions = is_restorable
            && !is_consistent
            && before.has_level(FeatureLevel::BUCKET_FORMAT_2)
            && (previous.may_tear_transactions || self.may_have_transactions().await);
        let point = RestorePoint {
            key: id.to_string(),
            previous: before.backup().newest.map(|newest| newest.to_string()).unwrap_or_default(),
            metadata: codec::encode_snapshot(&image),
            partitions: entries.into_values().collect(),
            deleted_topics: deleted_topics(&previous, &image),
            stale_partitions,
            is_consistent,
            may_tear_transactions,
            last_consistent: match (is_consistent, previous.is_consistent) {
                (true, _) => String::new(),
                (false, true) => previous.key,
                (false, false) => previous.last_consistent,
            },
        };
        self.stamp().await?;
        archive.put(&point.key, vec![point.encode_object()]).await?;
        let self_contained_at = is_self_contained(id, &point, &image).then_some(image.version().0);
        self.propose(BackupChange::RecordPoint {
            point: id,
            stale_partitions,
            is_full: wanted.is_full,
            self_contained_at,
        })
        .await
        .map(drop)
    }

    /// Also true if a coordinator does not answer, because its transactions are then unknown.
    async fn may_have_transactions(&self) -> bool {
        let listed = timeout(ANSWER_WAIT, self.transactions.list(TransactionFilter::All)).await;
        !listed.is_ok_and(|list| list.transactions.is_empty() && list.errors.is_empty())
    }

    /// An inventory or a lost point counts as empty. A full point must not use the objects of an earlier one.
    async fn previous_point(
        &self,
        id: Option<RestorePointId>,
        is_full: bool,
    ) -> Result<RestorePoint, BrokerError> {
        let Some(id) = id else { return Ok(RestorePoint::default()) };
        let mut point = match Arc::clone(self.archive()?).download_point(id).await {
            Err(error) if error.lost_object().is_some() => RestorePoint::default(),
            found => Arc::unwrap_or_clone(found?),
        };
        if !id.is_restorable {
            return Ok(RestorePoint { last_consistent: point.last_consistent, ..RestorePoint::default() });
        }
        point.partitions.retain(|_| !is_full);
        Ok(point)
    }

    async fn prepare_bucket(&self, wanted: WantedPoint) -> Result<(), BrokerError> {
        let claim = self.cluster.image().backup().claim;
        let new_claim = wanted.new_claim(claim);
        if new_claim.is_some() {
            // Before the claim, which lets local retention go on.
            let partitions = partitions_of(&self.cluster.image());
            if partitions.len() != self.gather(Step::StartOver.into(), partitions).await?.len() {
                return Err(unavailable("a full restore point needs a leader for each partition"));
            }
        }
        if new_claim.is_some() || claim.is_none() {
            self.claim(new_claim.unwrap_or_else(|| self.random.next_u64()), claim).await?;
        }
        self.check_claim().await
    }

    async fn capture_all(&self, draft: &mut Draft, previous: &RestorePoint) -> Result<Contents, BrokerError> {
        for cuts in 1..=CUTS_MAX {
            let at = self.clock.now();
            let Cut { image, shards, mut partitions, has_markers, was_paused } = self.cut().await?;
            self.add_tails(&mut partitions, draft, previous);
            let Some(mut entries) = self.gather_uploads(partitions, draft).await? else { continue };
            entries.extend(shards);
            let (now, missing) = (self.cluster.image(), image.partitions().map(|(id, ..)| id));
            let (stale, deleted): (Vec<_>, Vec<_>) =
                missing.filter(|id| !entries.contains_key(id)).partition(|id| now.partition(*id).is_some());
            // Some programs delete temporary queues all day.
            let lacks_topic = deleted.iter().any(|id| !is_temporary(&image, id.topic));
            if lacks_topic && cuts < CUTS_MAX {
                continue;
            }
            // A point with a stale partition comes with a warning anyway.
            if !has_markers && stale.is_empty() {
                return Err(unavailable("a transaction has ended, but lacks a marker"));
            }
            for id in stale.iter().chain(&deleted) {
                entries.extend(
                    previous.entry(*id).map(|entry| (*id, PartitionEntry { is_stale: true, ..entry.clone() })),
                );
            }
            let is_consistent = was_paused && stale.is_empty() && !lacks_topic;
            return Ok(Contents { at, image, entries, stale_partitions: stale.len() as u32, is_consistent });
        }
        Err(unavailable(
            "partitions kept changing their leaders, or were compacted on request, before their records were uploaded",
        ))
    }
}

fn is_temporary(image: &MetadataImage, topic: TopicId) -> bool {
    let queue =
        image.routing().queue_of_topic(topic).filter(|queue| queue.owns_topic).map(|queue| &queue.properties);
    queue.is_some_and(|queue| !queue.is_durable || queue.is_auto_delete || queue.exclusive_to.is_some())
}

fn is_of_queue(image: &MetadataImage, topic: TopicId) -> bool {
    image.routing().queue_of_topic(topic).is_some_and(|queue| queue.owns_topic)
}

/// Leaves out queues, because temporary ones would make the list long.
fn deleted_topics(previous: &RestorePoint, image: &MetadataImage) -> BTreeMap<String, String> {
    let (mut deleted, before) = (previous.deleted_topics.clone(), metadata_of(previous).unwrap_or_default());
    let gone = before.topics().filter(|topic| image.topic(topic.id).is_none());
    let gone = gone.filter(|topic| !is_of_queue(&before, topic.id));
    deleted.extend(gone.map(|topic| (topic.name.to_string(), previous.key.clone())));
    deleted.retain(|name, key| {
        image.topic_by_name(name).is_none()
            && RestorePointId::parse(key).is_some_and(|id| image.backup().retains(id))
    });
    deleted
}

/// Returns whether the cluster is certain to need nothing in the folder of another one.
fn is_self_contained(id: RestorePointId, point: &RestorePoint, image: &MetadataImage) -> bool {
    let own = id.cluster.to_string();
    let mut may_return = image.deleted_topics().filter_map(|deleted| deleted.restorable.as_ref());
    point.objects().all(|object| object.key.starts_with(&own))
        && may_return.all(|topic| topic.restored_from.is_none() && !topic.config.is_remote_storage_enabled)
        && image.partitions().all(|(id, topic, partition)| {
            let has_answered = topic.name.as_str() == GROUPS_TOPIC || point.entry(id).is_some();
            has_answered && partition.phase == PartitionPhase::Ready
        })
}
