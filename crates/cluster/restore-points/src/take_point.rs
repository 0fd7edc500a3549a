//! Takes restore points (B3): [cuts](super::cut) the cluster's state, lets the partitions upload their records up to
//! there, writes the point, and records it in the metadata.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_archive::{PartitionEntry, PointKind, RestorePoint, Step};
use highwater_controller::{BackupChange, ClaimId, MetadataImage, PartitionPhase, codec};
use highwater_node_runtime::error::BrokerError;
use highwater_transactions::TransactionFilter;
use highwater_types::topic_name::GROUPS_TOPIC;
use highwater_types::{RestorePointId, TimestampMs, TopicId};
use tokio::time::timeout;

use super::ask_leaders::{ANSWER_WAIT, Entries, partitions_of};
use super::cut::Cut;
use super::draft::Draft;
use super::schedule_points::WantedPoint;
use super::{Backups, metadata_of, unavailable};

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
    /// `wanted` is `None` for a point that only the interval asks for. `draft` outlives an attempt that fails.
    pub(crate) async fn take_point(
        &self,
        wanted: Option<WantedPoint>,
        draft: &mut Option<Draft>,
    ) -> Result<(), BrokerError> {
        self.prepare_bucket(wanted).await?;
        let before = self.cluster.image();
        let number = before.backup().next_number();
        let is_restorable = before.settings().is_backup_enabled();
        let is_full = wanted.is_some_and(|wanted| wanted.kind == PointKind::Full);
        let mut previous = self.previous_point(before.backup().newest).await?;
        if is_full && let Some(previous) = &mut previous {
            // A full point must not use the objects of an earlier one.
            previous.partitions.clear();
        }
        let contents = if is_restorable {
            let current = match draft.take() {
                // A draft serves only its own number, because its objects are garbage once another point has taken it (B4).
                Some(kept) if kept.number == number => kept,
                _ => self.load_draft(number).await?,
            };
            self.capture_all(draft.insert(current), previous.as_ref()).await?
        } else {
            self.take_inventory(Arc::clone(&before)).await?
        };
        let id = RestorePointId {
            cluster: self.archive()?.cluster(),
            number,
            // An operator recognizes the point by its time, which may be ahead of this node's clock.
            at: wanted.map_or(contents.at, |wanted| wanted.since.max(contents.at)),
            nonce: self.random.next_u64() as u32,
            is_restorable,
        };
        let image = Arc::clone(&contents.image);
        let point = self.compose(id, contents, &before, previous.as_ref()).await;
        // The stamp comes first, so that a copy of the disks that finds this point also finds the fork (B9).
        self.stamp().await?;
        self.archive()?.put(&id.to_string(), vec![point.encode_object()]).await?;
        let self_contained_at = is_self_contained(&point, &image).then_some(image.version());
        let stale_partitions = point.stale_partitions;
        self.propose(BackupChange::RecordPoint { point: id, stale_partitions, is_full, self_contained_at })
            .await
    }

    /// Adds what a point inherits from its predecessor. `before` is the metadata with which the attempt began.
    async fn compose(
        &self,
        id: RestorePointId,
        contents: Contents,
        before: &MetadataImage,
        previous: Option<&RestorePoint>,
    ) -> RestorePoint {
        let Contents { image, entries, stale_partitions, is_consistent, .. } = contents;
        // An earlier point may have seen transactions that have expired since.
        let had_transactions = previous.is_some_and(|previous| previous.may_tear_transactions);
        let may_tear_transactions =
            id.is_restorable && !is_consistent && (had_transactions || self.may_have_transactions().await);
        let last_consistent = match previous {
            _ if is_consistent => None,
            Some(previous) if previous.is_consistent => Some(previous.id),
            Some(previous) => previous.last_consistent,
            None => None,
        };
        RestorePoint {
            id,
            previous: before.backup().newest,
            metadata: codec::encode_snapshot(&image),
            partitions: entries.into_values().collect(),
            deleted_topics: previous.map(|previous| deleted_topics(previous, &image)).unwrap_or_default(),
            stale_partitions,
            is_consistent,
            last_consistent,
            may_tear_transactions,
        }
    }

    /// A coordinator that does not answer counts as having transactions, because they are unknown.
    async fn may_have_transactions(&self) -> bool {
        let listed = timeout(ANSWER_WAIT, self.transactions.list(TransactionFilter::All)).await;
        !listed.is_ok_and(|list| list.transactions.is_empty() && list.errors.is_empty())
    }

    /// Returns `None` for a lost point. Of an inventory, only its last consistent point counts.
    async fn previous_point(&self, id: Option<RestorePointId>) -> Result<Option<RestorePoint>, BrokerError> {
        let Some(id) = id else { return Ok(None) };
        let point = match Arc::clone(self.archive()?).download_point(id).await {
            Err(error) if error.lost_object().is_some() => return Ok(None),
            found => found?,
        };
        Ok(Some(if id.is_restorable {
            Arc::unwrap_or_clone(point)
        } else {
            RestorePoint { last_consistent: point.last_consistent, ..RestorePoint::new(id) }
        }))
    }

    /// Claims the bucket for the first point and for a full one, and checks that this node's bucket has the claim.
    async fn prepare_bucket(&self, wanted: Option<WantedPoint>) -> Result<(), BrokerError> {
        let claim = self.cluster.image().backup().claim;
        if let Some(new_claim) = wanted.and_then(|wanted| wanted.new_claim(claim)) {
            // The manifests must drop their objects first, because the claim lets local retention go on.
            let partitions = partitions_of(&self.cluster.image());
            // A partition that has not answered would go on listing objects that may be lost.
            if partitions.len() != self.gather(Step::StartOver, partitions).await?.len() {
                return Err(unavailable("a full restore point needs a leader for each partition"));
            }
            self.claim(new_claim, claim).await?;
        } else if claim.is_none() {
            self.claim(ClaimId(self.random.next_u64()), None).await?;
        }
        self.check_claim().await
    }

    async fn take_inventory(&self, image: Arc<MetadataImage>) -> Result<Contents, BrokerError> {
        let at = self.clock.now();
        let entries = self.gather(Step::Inventory, partitions_of(&image)).await?;
        Ok(Contents { at, image, entries, stale_partitions: 0, is_consistent: false })
    }

    async fn capture_all(
        &self,
        draft: &mut Draft,
        previous: Option<&RestorePoint>,
    ) -> Result<Contents, BrokerError> {
        for cuts in 1..=CUTS_MAX {
            let at = self.clock.now();
            let Cut { image, shards, mut partitions, has_markers, was_paused } = self.cut().await?;
            self.add_tails(&mut partitions, draft, previous);
            let Some(mut entries) = self.gather_uploads(partitions, draft).await? else { continue };
            entries.extend(shards);
            let now = self.cluster.image();
            let missing = image.partitions().map(|(id, ..)| id).filter(|id| !entries.contains_key(id));
            let (stale, deleted): (Vec<_>, Vec<_>) = missing.partition(|id| now.partition(*id).is_some());
            // A deleted temporary queue does not repeat the cut, because some programs delete them all day.
            let lacks_topic = deleted.iter().any(|id| !is_temporary(&image, id.topic));
            if lacks_topic && cuts < CUTS_MAX {
                continue;
            }
            // A point with a stale partition comes with a warning anyway.
            if !has_markers && stale.is_empty() {
                return Err(unavailable("a transaction has ended, but lacks a marker"));
            }
            // These partitions keep their previous entries, so that a restore has older records instead of none.
            for id in stale.iter().chain(&deleted) {
                if let Some(entry) = previous.and_then(|previous| previous.entry(*id)) {
                    entries.insert(*id, PartitionEntry { is_stale: true, ..entry.clone() });
                }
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
        image.hosts().queue_of_topic(topic).filter(|queue| queue.owns_topic).map(|queue| &queue.properties);
    queue.is_some_and(|queue| !queue.is_durable || queue.is_auto_delete || queue.exclusive_to.is_some())
}

pub(crate) fn is_of_queue(image: &MetadataImage, topic: TopicId) -> bool {
    image.hosts().queue_of_topic(topic).is_some_and(|queue| queue.owns_topic)
}

/// Leaves out queues, because temporary ones would make the list long.
fn deleted_topics(previous: &RestorePoint, image: &MetadataImage) -> BTreeMap<String, RestorePointId> {
    let before = metadata_of(previous).unwrap_or_default();
    let gone =
        before.topics().filter(|topic| image.topic(topic.id).is_none() && !is_of_queue(&before, topic.id));
    let mut deleted = previous.deleted_topics.clone();
    deleted.extend(gone.map(|topic| (topic.name.to_string(), previous.id)));
    deleted.retain(|name, point| image.topic_by_name(name).is_none() && image.backup().retains(*point));
    deleted
}

/// Returns the deleted topics that may need the folder of another cluster if they are brought back.
pub(super) fn deleted_topics_with_source(image: &MetadataImage) -> impl Iterator<Item = String> {
    let may_return = image.deleted_topics().filter_map(|deleted| deleted.restorable.as_ref());
    let with_source =
        may_return.filter(|topic| topic.restored_from.is_some() || topic.config.is_remote_storage_enabled);
    with_source.map(|topic| topic.name.to_string())
}

/// Returns whether the cluster is certain to need nothing in the folder of another one.
fn is_self_contained(point: &RestorePoint, image: &MetadataImage) -> bool {
    let own = point.id.cluster.to_string();
    point.objects().all(|object| object.key.starts_with(&own))
        && deleted_topics_with_source(image).next().is_none()
        && image.partitions().all(|(id, topic, partition)| {
            let has_answered = topic.name.as_str() == GROUPS_TOPIC || point.entry(id).is_some();
            has_answered && partition.phase == PartitionPhase::Ready
        })
}
