//! Restores a cluster or a topic. Each is one command of the metadata, after which the nodes finish it by themselves.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use highwater_archive::{Call, PartitionEntry, RestorePoint, total_bytes};
use highwater_controller::{
    BackupChange, MetadataCommand, MetadataError, MetadataImage, RestoreTime, RestoredFrom, TopicRecord,
    plan_cluster_restore, restored_topic,
};
use highwater_node_runtime::error::{BrokerError, refused};
use highwater_types::limits::BATCH_BYTES_MAX;
use highwater_types::topic_config::SCHEMA_SETTINGS;
use highwater_types::{ConfigOverrides, ErrorCode, MetadataVersion, RestorePointId, TopicConfig, TopicId};

use super::choose_point::Source;
use super::cut::registry_of;
use super::revival::check_erasures;
use super::take_point::is_of_queue;
use super::{Backups, PointChoice, unavailable};

/// A request to bring back one topic.
#[derive(Debug, Clone, Default)]
pub struct RestoreTopic {
    /// If the chosen point lacks the topic, the last earlier one with it is used.
    pub point: PointChoice,
    /// The topic's name in the point.
    pub name: String,
    /// The name that the restored topic gets.
    pub new_name: String,
    /// These settings replace the saved ones of the same names.
    pub configs: ConfigOverrides,
}

/// Whether the restore of a cluster takes effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RestoreMode {
    /// Checks that the cluster could be restored, and changes nothing.
    ValidateOnly,
    /// Restores the cluster.
    Apply,
}

/// What a restore brings back.
#[derive(Debug, Clone)]
pub struct Restored {
    /// The point that was chosen.
    pub point: RestorePointId,
    /// The name of the cluster that took the point.
    pub cluster_name: String,
    /// See [`RestorePoint::is_consistent`].
    pub is_consistent: bool,
    /// See [`RestorePoint::last_consistent`]. `None` if that point has expired.
    pub last_consistent: Option<RestorePointId>,
    /// Number of topics, without internal ones and those of queues.
    pub topics: usize,
    /// Number of queues of any protocol.
    pub queues: usize,
    /// Number of users with a password.
    pub users: usize,
    /// Whether the point has users or rights that are left out, because they were withdrawn after it.
    pub has_withdrawn_access: bool,
    /// Size of the records.
    pub bytes: u64,
    /// Partitions that did not answer for the point, and are older or empty.
    pub stale_partitions: usize,
    /// Partitions that have no leader yet.
    pub pending_partitions: usize,
    /// The metadata has the restore from this version on. `None` if it was only validated.
    pub metadata_version: Option<MetadataVersion>,
}

/// A restore point that has been chosen and downloaded.
struct Chosen {
    point: Arc<RestorePoint>,
    saved: MetadataImage,
    /// The point's last consistent predecessor. `None` if that has expired.
    last_consistent: Option<RestorePointId>,
}

impl Backups {
    /// Fills this empty cluster. A repeated call reports the progress.
    ///
    /// # Errors
    /// Returns an error if there is no such point, or the cluster is not empty.
    pub fn restore_cluster(
        &self,
        mut choice: PointChoice,
        mode: RestoreMode,
    ) -> BoxFuture<'_, Result<Restored, BrokerError>> {
        Box::pin(async move {
            self.cluster.refresh().await?;
            let begun = self.cluster.image().backup().restored_from;
            // A repeated call means the point that is being restored, even if the bucket has a newer one by now.
            if let (Some(begun), None, None) = (begun, choice.until, choice.number) {
                choice.cluster.get_or_insert_with(|| begun.cluster.to_string());
                choice.number = Some(begun.number);
                choice.until = Some(begun.at);
            }
            let (is_chosen_by_number, allows_incomplete) = (choice.number.is_some(), choice.allows_incomplete);
            let PointChoice { allows_erased_keys, has_old_access, .. } = choice;
            let id = self.choose_point(choice, Source::OtherCluster).await?;
            let cluster_name = self.name_of(id.cluster).await?;
            let Chosen { point, saved, last_consistent } = self.download_chosen(id).await?;
            let later = self.metadata_after(id).await?;
            let limit = later.as_ref().filter(|later| !has_old_access && saved.loses_access_by(later));
            let has_withdrawn_access = limit.is_some();
            let saved = limit.map(|later| saved.with_access_limited_by(later)).unwrap_or(saved);
            if begun != Some(id) {
                if let Some(later) = later.as_ref().filter(|_| !allows_erased_keys) {
                    check_erasures(&saved, saved.topics().map(Arc::as_ref), &[later])?;
                }
                if point.may_tear_transactions && !is_chosen_by_number {
                    return Err(torn(id, last_consistent));
                }
                // This plan only validates. The metadata leader makes the one that it commits from its own metadata.
                self.plan(&saved, id)?;
                if !allows_incomplete {
                    self.require_complete(id, None).await?;
                }
                if mode == RestoreMode::Apply {
                    let version: MetadataVersion =
                        self.call_metadata_leader(Call::RestoreCluster { point: id, has_old_access }).await?;
                    self.wait_for_metadata(version).await?;
                }
            }
            let image = self.cluster.image();
            let topics = saved
                .topics()
                .filter(|topic| !topic.name.is_internal() && !is_of_queue(&saved, topic.id))
                .count();
            Ok(Restored {
                point: id,
                cluster_name,
                is_consistent: point.is_consistent,
                last_consistent,
                topics,
                queues: saved.hosts().queues().count(),
                users: saved.access().users.len(),
                has_withdrawn_access,
                bytes: total_bytes(point.objects()),
                stale_partitions: point.stale_partitions as usize,
                pending_partitions: image.topics().map(|topic| topic.creating_count() as usize).sum(),
                metadata_version: image.backup().restored_from.is_some().then_some(image.version()),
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
            let chosen = self.choose_point(request.point.clone(), Source::AnyCluster).await?;
            let cluster_name = self.name_of(chosen.cluster).await?;
            let last_with_topic =
                self.archive()?.point(chosen).await?.deleted_topics.get(&request.name).copied();
            let id = last_with_topic.unwrap_or(chosen);
            let Chosen { point, saved, last_consistent } = self.download_chosen(id).await?;
            let Some(topic) = saved.topic_by_name(&request.name).filter(|topic| !topic.name.is_internal())
            else {
                let message = format!(
                    "the restore point of {} has no topic '{}'; --at chooses another one",
                    id.at.date(),
                    request.name
                );
                return Err(BrokerError::invalid_request(message));
            };
            let stale_partitions = stale_partitions_of(&point, topic);
            if point.may_tear_transactions && stale_partitions > 0 && request.point.number != Some(id.number) {
                return Err(torn(id, last_consistent));
            }
            self.create_restored_topic(&request, id, &saved, topic).await?;
            let image = self.cluster.image();
            Ok(Restored {
                point: id,
                cluster_name,
                is_consistent: point.is_consistent,
                last_consistent,
                topics: 1,
                queues: 0,
                users: 0,
                has_withdrawn_access: false,
                bytes: total_bytes(point.entries_of(topic.id).iter().flat_map(PartitionEntry::objects)),
                stale_partitions,
                pending_partitions: image
                    .topic_by_name(&request.new_name)
                    .map_or(0, |topic| topic.creating_count() as usize),
                metadata_version: Some(image.version()),
            })
        })
    }

    pub(crate) async fn commit_cluster_restore(
        &self,
        id: RestorePointId,
        has_old_access: bool,
    ) -> Result<MetadataVersion, BrokerError> {
        let mut saved = self.cached_metadata_of(&self.archive()?.point(id).await?)?;
        if !has_old_access && let Some(later) = self.metadata_after(id).await? {
            saved = saved.with_access_limited_by(&later);
        }
        tokio::time::sleep(RestoreTime(self.clock.now()).until_next_tick()).await;
        Ok(self.cluster.propose(&self.plan(&saved, id)?).await?.version)
    }

    async fn download_chosen(&self, id: RestorePointId) -> Result<Chosen, BrokerError> {
        let point = self.archive()?.point(id).await?;
        let saved = self.cached_metadata_of(&point)?;
        let mut last_consistent = point.last_consistent;
        if let Some(earlier) = last_consistent
            && !self.list_points(Some(earlier.cluster)).await?.contains(&earlier)
        {
            last_consistent = None;
        }
        Ok(Chosen { point, saved, last_consistent })
    }

    /// Does nothing if an earlier call has created the topic.
    async fn create_restored_topic(
        &self,
        request: &RestoreTopic,
        point: RestorePointId,
        saved: &MetadataImage,
        topic: &TopicRecord,
    ) -> Result<(), BrokerError> {
        let image = self.cluster.image();
        let source =
            RestoredFrom { point, topic: topic.id, partitions: topic.partition_count(), with_cluster: None };
        if let Some(present) = image.topic_by_name(&request.new_name) {
            if present.restored_from == Some(source) && has_settings(present, &request.configs) {
                return Ok(());
            }
            let message = format!(
                "topic '{}' exists: restore it under another name with --as, or delete it first",
                present.name
            );
            return Err(BrokerError::new(ErrorCode::TopicAlreadyExists, message));
        }
        check_level(&image, saved)?;
        check_registry(&image, saved, topic, request)?;
        if !request.point.allows_erased_keys {
            let in_bucket =
                if point.cluster == self.cluster_id() { None } else { self.metadata_after(point).await? };
            check_erasures(saved, [topic].into_iter(), &Vec::from_iter(in_bucket.iter().chain([&*image])))?;
        }
        if !topic.config.is_keyed && TopicConfig::from_overrides(&request.configs).is_ok_and(|it| it.is_keyed) {
            return Err(refused(&MetadataError::KeyedIsFixed { name: topic.name.clone() }));
        }
        let (placement, mut overrides) =
            restored_topic(&image, saved, topic, self.random.next_u64()).map_err(|error| refused(&error))?;
        overrides.extend(request.configs.clone());
        if !request.point.allows_incomplete {
            self.require_complete(point, Some(topic.id)).await?;
        }
        let change = BackupChange::RestoreTopic {
            topic: TopicId::draw(&*self.random),
            name: request.new_name.clone(),
            placement,
            overrides,
            at: self.clock.now(),
            source,
            earlier_partition_counts: topic.earlier_partition_counts.clone(),
        };
        self.propose(change).await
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
    let options = |id: RestorePointId| format!("--point {} --at {}", id.number, id.at);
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

/// Another cluster's records name their schemas by ids that can mean something else here. Only validation shows that a
/// topic has such records.
fn check_registry(
    current: &MetadataImage,
    saved: &MetadataImage,
    topic: &TopicRecord,
    request: &RestoreTopic,
) -> Result<(), BrokerError> {
    let is_confirmed = SCHEMA_SETTINGS.iter().any(|setting| request.configs.contains_key(setting.name));
    if !topic.config.schemas.are_enforced() || registry_of(current) == registry_of(saved) || is_confirmed {
        return Ok(());
    }
    Err(BrokerError::invalid_request(format!(
        "the records of '{}' name schemas of another cluster's registry: restore the whole cluster, or copy its schemas \
         with `highwater schema import` and then confirm with --config value.schema.validation=id",
        topic.name
    )))
}

fn has_settings(topic: &TopicRecord, settings: &ConfigOverrides) -> bool {
    let mut wanted = topic.overrides.clone();
    wanted.extend(settings.clone());
    TopicConfig::from_overrides(&wanted).is_ok_and(|wanted| wanted == topic.config)
}

/// Counts the partitions that did not answer for the point.
fn stale_partitions_of(point: &RestorePoint, topic: &TopicRecord) -> usize {
    let answered = point.entries_of(topic.id).iter().filter(|entry| !entry.is_stale).count();
    topic.partitions.len().saturating_sub(answered)
}
