//! Restores a cluster or a topic. Each is one command of the metadata, after which the nodes finish it by themselves.

use futures_util::future::BoxFuture;
use highwater_archive::{PartitionEntry, RestorePoint};
use highwater_controller::{
    BackupChange, MetadataCommand, MetadataImage, PartitionPhase, RestoredFrom, TopicRecord,
    plan_cluster_restore, restored_topic,
};
use highwater_types::limits::BATCH_BYTES_MAX;
use highwater_types::{ConfigOverrides, ErrorCode, RestorePointId, TopicConfig, TopicId};

use super::calls::Action;
use super::{Backups, PointChoice, metadata_of, unavailable};
use crate::error::BrokerError;
use crate::topics::refused;

/// A request to bring back one topic.
#[derive(Debug, Clone, Default)]
pub struct RestoreTopic {
    /// If the chosen point lacks the topic, the last earlier one with it is used.
    pub point: PointChoice,
    /// Its name in the point.
    pub name: String,
    /// Its name from now on.
    pub new_name: String,
    /// Replace the saved settings of the same names.
    pub configs: ConfigOverrides,
}

/// What a restore brings back.
#[derive(Debug, Clone)]
pub struct Restored {
    /// The point that was chosen.
    pub point: RestorePointId,
    /// Of the cluster that took the point.
    pub cluster_name: String,
    /// See [`RestorePoint::is_consistent`].
    pub is_consistent: bool,
    /// See [`RestorePoint::last_consistent`]. `None` if that point has expired.
    pub last_consistent: Option<RestorePointId>,
    /// Without internal ones, and without those of queues.
    pub topics: usize,
    /// Of any protocol.
    pub queues: usize,
    /// Those with a password.
    pub users: usize,
    /// Size of the records.
    pub bytes: u64,
    /// Partitions that did not answer for the point, and are older or empty.
    pub stale_partitions: usize,
    /// Partitions that have no leader yet.
    pub pending_partitions: usize,
    /// The metadata has the restore from this version on. `None` if it was only validated.
    pub metadata_version: Option<u64>,
}

impl Backups {
    /// Fills this empty cluster. A repeated call reports the progress.
    ///
    /// # Errors
    /// Returns an error if there is no such point, or the cluster is not empty.
    pub fn restore_cluster(
        &self,
        mut choice: PointChoice,
        validate_only: bool,
    ) -> BoxFuture<'_, Result<Restored, BrokerError>> {
        Box::pin(async move {
            self.cluster.refresh().await?;
            let begun = self.cluster.image().backup().restored_from;
            if let (Some(begun), None, None) = (begun, choice.until, choice.number) {
                choice.cluster.get_or_insert_with(|| begun.cluster.to_string());
                (choice.number, choice.until) = (Some(begun.number), Some(begun.at));
            }
            let is_named = choice.number.is_some();
            let id = self.choose_point(choice, false).await?;
            let cluster_name = self.name_of(id.cluster).await?;
            let point = self.archive()?.point(id).await?;
            let saved = metadata_of(&point)?;
            let last_consistent = self.last_consistent(&point).await?;
            if begun != Some(id) {
                if point.may_tear_transactions && !is_named {
                    return Err(torn(id, last_consistent));
                }
                self.plan(&saved, id)?;
                if !validate_only {
                    let answer = self.call_metadata_leader(Action::RestoreCluster(id.to_string())).await?;
                    self.cluster.wait_for_version(answer.metadata_version).await?;
                }
            }
            let (image, routing) = (self.cluster.image(), saved.routing());
            let is_of_queue = |id| routing.queue_of_topic(id).is_some_and(|queue| queue.owns_topic);
            Ok(Restored {
                point: id,
                cluster_name,
                is_consistent: point.is_consistent,
                last_consistent,
                topics: saved
                    .topics()
                    .filter(|topic| !topic.name.is_internal() && !is_of_queue(topic.id))
                    .count(),
                queues: routing.queues().count(),
                users: saved.access().users.len(),
                bytes: bytes_of(&point.partitions),
                stale_partitions: point.stale_partitions as usize,
                pending_partitions: image.topics().map(|topic| pending(topic)).sum(),
                metadata_version: image.backup().restored_from.map(|_| image.version().0),
            })
        })
    }

    /// Creates a topic with the records of a saved one. A repeated call with the same point reports the progress.
    ///
    /// # Errors
    /// Returns an error if no point has the topic, or the new name is taken.
    pub fn restore_topic(&self, request: RestoreTopic) -> BoxFuture<'_, Result<Restored, BrokerError>> {
        Box::pin(async move {
            self.cluster.refresh().await?;
            let named = request.point.number;
            let (mut id, archive) = (self.choose_point(request.point, true).await?, self.archive()?);
            let cluster_name = self.name_of(id.cluster).await?;
            let last_seen =
                |point: &RestorePoint| RestorePointId::parse(point.deleted_topics.get(&request.name)?);
            id = last_seen(&*archive.point(id).await?).unwrap_or(id);
            let (point, image) = (archive.point(id).await?, self.cluster.image());
            let saved = metadata_of(&point)?;
            let last_consistent = self.last_consistent(&point).await?;
            let Some(topic) = saved.topic_by_name(&request.name).filter(|topic| !topic.name.is_internal())
            else {
                let message = format!(
                    "the restore point of {} has no topic '{}'; --at chooses another one",
                    id.at.date(),
                    request.name
                );
                return Err(BrokerError::invalid_request(message));
            };
            let stale_partitions = stale(&point, topic);
            if point.may_tear_transactions && stale_partitions > 0 && named != Some(id.number) {
                return Err(torn(id, last_consistent));
            }
            let source = RestoredFrom {
                point: id,
                topic: topic.id,
                partitions: topic.partition_count(),
                with_cluster: None,
            };
            match image.topic_by_name(&request.new_name) {
                Some(present)
                    if present.restored_from == Some(source) && has_settings(present, &request.configs) => {}
                Some(present) => {
                    let message = format!(
                        "topic '{}' exists: restore it under another name with --as, or delete it first",
                        present.name
                    );
                    return Err(BrokerError::new(ErrorCode::TopicAlreadyExists, message));
                }
                None => {
                    check_level(&image, &saved)?;
                    let (placement, mut overrides) =
                        restored_topic(&image, &saved, topic, self.random.next_u64())
                            .map_err(|error| refused(&error))?;
                    overrides.extend(request.configs);
                    let (topic, name, at) =
                        (TopicId::draw(&*self.random), request.new_name.clone(), self.clock.now());
                    self.propose(BackupChange::RestoreTopic { topic, name, placement, overrides, at, source })
                        .await?;
                }
            }
            let image = self.cluster.image();
            Ok(Restored {
                point: id,
                cluster_name,
                is_consistent: point.is_consistent,
                last_consistent,
                topics: 1,
                queues: 0,
                users: 0,
                bytes: bytes_of(point.entries_of(topic.id)),
                stale_partitions,
                pending_partitions: image.topic_by_name(&request.new_name).map_or(0, |topic| pending(topic)),
                metadata_version: Some(image.version().0),
            })
        })
    }

    pub(super) async fn commit_cluster_restore(&self, key: &str) -> Result<u64, BrokerError> {
        let id = RestorePointId::parse(key)
            .ok_or_else(|| BrokerError::invalid_request("the call names no restore point"))?;
        let saved = metadata_of(&*self.archive()?.point(id).await?)?;
        Ok(self.cluster.propose(&self.plan(&saved, id)?).await?.version.0)
    }

    async fn last_consistent(&self, point: &RestorePoint) -> Result<Option<RestorePointId>, BrokerError> {
        let Some(id) = RestorePointId::parse(&point.last_consistent) else { return Ok(None) };
        Ok(self.list_points(Some(id.cluster)).await?.contains(&id).then_some(id))
    }

    fn plan(&self, saved: &MetadataImage, id: RestorePointId) -> Result<MetadataCommand, BrokerError> {
        let image = self.cluster.image();
        if let Some(node) = self.cluster.missing_first_voters(&image).first() {
            return Err(unavailable(format!("node {node} has not joined yet, and would get no replicas")));
        }
        check_level(&image, saved)?;
        let planned = plan_cluster_restore(&image, saved, id, self.clock.now(), self.random.next_u64())
            .map_err(|error| refused(&error))?;
        let command = MetadataCommand::ChangeBackup(BackupChange::RestoreCluster(Box::new(planned)));
        match command.encode().len() {
            ..=BATCH_BYTES_MAX => Ok(command),
            bytes => Err(BrokerError::invalid_request(format!(
                "the saved metadata has {bytes} bytes, and a restore takes up to {BATCH_BYTES_MAX}: restore single topics"
            ))),
        }
    }
}

/// Only the operator knows which is worse: half a transaction, or the loss of all records since a consistent point.
fn torn(id: RestorePointId, last_consistent: Option<RestorePointId>) -> BrokerError {
    let options = |id: RestorePointId| format!("--point {} --at {}", id.number, id.at.0);
    let instead = match last_consistent {
        Some(earlier) => {
            format!("choose the consistent point of {} with {}", earlier.at.date(), options(earlier))
        }
        None => "the bucket has no earlier point that is consistent".to_owned(),
    };
    BrokerError::invalid_request(format!(
        "transactions may be torn in the restore point of {}, because partitions were unavailable then; {instead}; \
         to accept torn transactions, use {}",
        id.at.date(),
        options(id)
    ))
}

/// A point may have settings, snapshots and objects that nodes below its feature level cannot read.
fn check_level(current: &MetadataImage, saved: &MetadataImage) -> Result<(), BrokerError> {
    match saved.cluster().map(|cluster| cluster.feature_level) {
        Some(level) if !current.has_level(level) => {
            let message = format!(
                "the restore point needs feature level {level}, which this cluster has not reached: upgrade all nodes \
                 and remove cluster.feature_level_max, or choose an older point with --at"
            );
            Err(BrokerError::new(ErrorCode::Unsupported, message))
        }
        _ => Ok(()),
    }
}

fn has_settings(topic: &TopicRecord, settings: &ConfigOverrides) -> bool {
    let mut wanted = topic.overrides.clone();
    wanted.extend(settings.clone());
    TopicConfig::from_overrides(&wanted).is_ok_and(|wanted| wanted == topic.config)
}

/// Counts the partitions that did not answer for the point.
fn stale(point: &RestorePoint, topic: &TopicRecord) -> usize {
    let answered = point.entries_of(topic.id).iter().filter(|entry| !entry.is_stale).count();
    topic.partitions.len().saturating_sub(answered)
}

fn pending(topic: &TopicRecord) -> usize {
    topic.partitions.iter().filter(|partition| partition.phase == PartitionPhase::Creating).count()
}

fn bytes_of(entries: &[PartitionEntry]) -> u64 {
    entries.iter().flat_map(PartitionEntry::objects).map(|object| object.file.size).sum()
}
