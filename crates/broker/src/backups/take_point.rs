//! Takes restore points (B3).
//!
//! 1. Each partition holds its records from the log start on.
//! 2. The groups are read. Before and after that, the transactions that have ended get their markers.
//! 3. The metadata is read.
//! 4. Each partition uploads all its records.
//! 5. The point is written, and then recorded in the metadata.
//!
//! A message is always stored in its next place before it is finished or deleted. This order sees the source before the
//! destination, so a restore may repeat a message, but does not lose it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use highwater_archive::{PartitionEntry, RestorePoint};
use highwater_controller::{BackupChange, MetadataImage, PartitionPhase, codec};
use highwater_types::topic_name::GROUPS_TOPIC;
use highwater_types::{Gather as _, NodeId, PartitionId, RestorePointId, TimestampMs};
use tokio::time::{Instant, sleep, timeout};

use super::calls::{Action, Answer, Step, StepCall, WantedPoint};
use super::{Backups, RETRY_PAUSE, metadata_of, unavailable};
use crate::error::BrokerError;

/// Longer than an election. After that, a partition keeps its entry of the previous point.
const ANSWER_WAIT: Duration = Duration::from_secs(10);
/// Keeps a request with the partitions' tails below the 4 MiB of a gRPC message.
const PARTITIONS_PER_CALL: usize = 256;

type Entries = BTreeMap<PartitionId, PartitionEntry>;

impl Backups {
    pub(super) async fn take_point(&self, wanted: WantedPoint) -> Result<(), BrokerError> {
        self.prepare_bucket(wanted).await?;
        let (archive, at, before) =
            (self.archive()?, self.clock.now().max(TimestampMs(wanted.since_ms)), self.cluster.image());
        let (number, is_restorable) = (before.backup().next_number(), before.settings().is_backup_enabled());
        let id = RestorePointId {
            cluster: archive.cluster(),
            number,
            at,
            nonce: self.random.next_u64() as u32,
            is_restorable,
        };
        let previous = self.previous_point(before.backup().newest, wanted.is_full).await?;
        let (image, mut entries) = match is_restorable {
            true => self.capture_all(number, &previous).await?,
            false => {
                (before.clone(), self.gather(Step::Inventory, number, partitions_of(&before, false)).await?)
            }
        };
        let (now, mut stale_partitions) = (self.cluster.image(), 0);
        for (partition, ..) in image.partitions().filter(|_| is_restorable) {
            if !entries.contains_key(&partition) {
                stale_partitions += u32::from(now.partition(partition).is_some());
                entries.extend(
                    previous
                        .entry(partition)
                        .map(|entry| (partition, PartitionEntry { is_stale: true, ..entry.clone() })),
                );
            }
        }
        let point = RestorePoint {
            key: id.to_string(),
            previous: before.backup().newest.map(|newest| newest.to_string()).unwrap_or_default(),
            metadata: codec::encode_snapshot(&image),
            partitions: entries.into_values().collect(),
            deleted_topics: deleted_topics(&previous, &image),
            stale_partitions,
        };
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

    /// A point that is lost counts as empty. A full point must not use the objects of an earlier one.
    async fn previous_point(
        &self,
        id: Option<RestorePointId>,
        is_full: bool,
    ) -> Result<RestorePoint, BrokerError> {
        let Some(id) = id.filter(|id| id.is_restorable) else { return Ok(RestorePoint::default()) };
        let mut point = match Arc::clone(self.archive()?).download_point(id).await {
            Err(error) if error.lost_object().is_some() => RestorePoint::default(),
            found => Arc::unwrap_or_clone(found?),
        };
        point.partitions.retain(|_| !is_full);
        Ok(point)
    }

    async fn prepare_bucket(&self, wanted: WantedPoint) -> Result<(), BrokerError> {
        let starts_over = wanted.is_full && *self.started_over.lock() != wanted.since_ms;
        let claim = self.cluster.image().backup().claim;
        if starts_over {
            // Before the claim, which lets local retention go on.
            let partitions = partitions_of(&self.cluster.image(), false);
            if partitions.len() != self.gather(Step::StartOver, 0, partitions).await?.len() {
                return Err(unavailable("a full restore point needs a leader for each partition"));
            }
        }
        if starts_over || claim.is_none() {
            self.claim(claim).await?;
            *self.started_over.lock() = wanted.since_ms;
        }
        self.check_claim().await
    }

    async fn capture_all(
        &self,
        number: u64,
        previous: &RestorePoint,
    ) -> Result<(Arc<MetadataImage>, Entries), BrokerError> {
        let before = self.cluster.image();
        let mut held = self.gather(Step::Hold, number, partitions_of(&before, false)).await?;
        let mut has_markers = timeout(ANSWER_WAIT, self.wait_for_markers()).await.is_ok();
        let shards = partitions_of(&self.cluster.image(), true);
        let (had_shards, mut entries) = (!shards.is_empty(), self.gather(Step::Groups, number, shards).await?);
        has_markers &= timeout(ANSWER_WAIT, self.wait_for_markers()).await.is_ok();
        let image = self.cluster.image();
        if image.backup().restored_from != before.backup().restored_from
            || had_shards != image.topic_by_name(GROUPS_TOPIC).is_some()
        {
            return Err(unavailable("the cluster's groups were created meanwhile"));
        }
        let mut new = partitions_of(&image, false);
        new.retain(|id, _| before.partition(*id).is_none());
        held.append(&mut self.gather(Step::Hold, number, new).await?);
        held.retain(|id, _| image.partition(*id).is_some());
        for (id, wanted) in &mut held {
            if let Some(entry) = previous.entry(*id) {
                (wanted.manifest.bounds, wanted.tail) = (entry.manifest.bounds, entry.tail.clone());
            }
        }
        entries.append(&mut self.gather(Step::Capture, number, held).await?);
        // A point with a stale partition comes with a warning anyway.
        let now = self.cluster.image();
        if !has_markers
            && image.partitions().all(|(id, ..)| entries.contains_key(&id) || now.partition(id).is_none())
        {
            return Err(unavailable("a transaction has ended, but lacks a marker"));
        }
        Ok((image, entries))
    }

    /// A restore aborts open transactions. One whose offsets the groups have must therefore be complete in all partitions.
    async fn wait_for_markers(&self) {
        let mut awaited: Option<Vec<_>> = None;
        loop {
            if let Ok(ending) = self.transactions.list_unmarked().await {
                let awaited = awaited.get_or_insert_with(|| ending.clone());
                awaited.retain(|transaction| ending.contains(transaction));
                if awaited.is_empty() {
                    return;
                }
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Lets the leaders of these partitions take a step. Returns the answers of those that have one.
    async fn gather(&self, step: Step, number: u64, mut open: Entries) -> Result<Entries, BrokerError> {
        let (mut done, mut advanced_at) = (Entries::new(), Instant::now());
        loop {
            let mut by_node = BTreeMap::<NodeId, Vec<_>>::new();
            for (id, wanted) in &open {
                self.leaders
                    .current(&self.replicas, *id)
                    .inspect(|node| by_node.entry(*node).or_default().push(wanted.clone()));
            }
            let calls = by_node.into_iter().map(|(node, wanted)| self.ask(node, step, number, wanted));
            for answer in try_join_all(calls).await?.into_iter().flatten() {
                if answer.is_busy || !answer.partitions.is_empty() {
                    advanced_at = Instant::now();
                }
                done.extend(
                    answer.partitions.into_iter().filter_map(|entry| Some((entry.partition()?, entry))),
                );
            }
            let image = self.cluster.image();
            open.retain(|id, _| !done.contains_key(id) && image.partition(*id).is_some());
            // A node that is cut off would write a point without the others.
            if !self.cluster.metadata_group().status().is_leader || !open.is_empty() && !self.leads_metadata() {
                return Err(unavailable("this node no longer leads the metadata"));
            }
            if open.is_empty() || advanced_at.elapsed() >= ANSWER_WAIT {
                return Ok(done);
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    pub(super) async fn ask(
        &self,
        node: NodeId,
        step: Step,
        number: u64,
        wanted: Vec<PartitionEntry>,
    ) -> Result<Vec<Answer>, BrokerError> {
        let (metadata_version, mut answers) = (self.cluster.version(), Vec::new());
        for partitions in wanted.chunks(PARTITIONS_PER_CALL) {
            let call =
                StepCall { step: step.into(), number, metadata_version, partitions: partitions.to_vec() };
            match self.call(node, Action::Step(call)).await {
                Ok(Answer { failure: Some(failure), .. }) => {
                    return Err(unavailable(format!("node {node}: {failure}")));
                }
                Ok(answer) => answers.push(answer),
                Err(_) => break,
            }
        }
        Ok(answers)
    }
}

/// Returns an empty entry for each shard of groups, or for each other partition.
fn partitions_of(image: &MetadataImage, are_shards: bool) -> Entries {
    let chosen = image.partitions().filter(|(_, topic, _)| (topic.name.as_str() == GROUPS_TOPIC) == are_shards);
    chosen.map(|(id, ..)| (id, PartitionEntry::new(id))).gather()
}

/// Leaves out queues, because temporary ones would make the list long.
fn deleted_topics(previous: &RestorePoint, image: &MetadataImage) -> BTreeMap<String, String> {
    let (mut deleted, before) = (previous.deleted_topics.clone(), metadata_of(previous).unwrap_or_default());
    let gone = before.topics().filter(|topic| image.topic(topic.id).is_none());
    let gone =
        gone.filter(|topic| !before.routing().queue_of_topic(topic.id).is_some_and(|queue| queue.owns_topic));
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
