//! Fits the metadata of a restore point to the nodes of another cluster, of any size.

use std::sync::Arc;

use highwater_routing::{HostChange, VirtualHosts};
use highwater_types::dynamic_settings::{CLUSTER_NAME, IDENTITY_SETTINGS};
use highwater_types::topic_config::{ConfigOverrides, Setting};
use highwater_types::{NodeId, RestorePointId, TimestampMs};

use crate::decision::backup::{check_empty, restore_topic, without_topics};
use crate::decision::{Effect, NewTopic};
use crate::{
    AccessRecords, BackupRecords, DEFAULT_REPLICAS, FeatureLevel, MetadataError, MetadataImage, NodeMode,
    RestoreTime, RestoredFrom, SettingsRecords, SettingsScope, TopicRecord, place,
};

const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";
/// A topic keeps its values of these, because other defaults could delete the restored records at once.
const RETENTION_SETTINGS: [&str; 3] = ["cleanup.policy", "retention.bytes", "retention.ms"];

impl MetadataImage {
    /// Returns a saved image without the access that its cluster has withdrawn by a `later` one. The settings
    /// that decide who a client is are the later ones, because any change of them can withdraw access.
    #[must_use]
    pub fn with_access_limited_by(&self, later: &Self) -> Self {
        let mut limited = self.clone();
        let mut values = self.settings().get(&SettingsScope::Cluster).clone();
        values.retain(|name, _| !IDENTITY_SETTINGS.contains(&name.as_str()));
        values.extend(later.identity_settings().map(|(name, value)| (name.clone(), value.clone())));
        let mut settings = SettingsRecords::clone(self.settings());
        settings.set(SettingsScope::Cluster, values);
        limited.evolve(vec![
            Effect::Access(Arc::new(self.access().limited_by(later.access()))),
            Effect::Settings(Arc::new(settings)),
        ]);
        limited
    }

    /// Returns whether [`Self::with_access_limited_by`] changes anything.
    pub fn loses_access_by(&self, later: &Self) -> bool {
        let is_limited = || self.access().limited_by(later.access()) != **self.access();
        self.identity_settings().ne(later.identity_settings())
            || (self.access() != later.access() && is_limited())
    }

    fn identity_settings(&self) -> impl Iterator<Item = (&String, &String)> {
        let values = self.settings().get(&SettingsScope::Cluster);
        IDENTITY_SETTINGS.into_iter().filter_map(|name| values.get_key_value(name))
    }
}

/// Returns the image that `current` should have after a restore. Its own users, quotas and nodes' settings take precedence.
///
/// # Errors
/// Returns an error if the cluster is not empty, or cannot take a topic.
pub fn plan_cluster_restore(
    current: &MetadataImage,
    saved: &MetadataImage,
    point: RestorePointId,
    now: TimestampMs,
    seed: u64,
) -> Result<MetadataImage, MetadataError> {
    check_empty(current)?;
    let time = RestoreTime(now);
    // Older nodes would ignore the time, and give their replicas another seed.
    let with_cluster = current.has_level(FeatureLevel::BUCKET_FORMAT_2).then_some(time);
    let mut planned = current.clone();
    planned.evolve(without_topics(current));
    planned.evolve(vec![
        Effect::Version(time.version_after(saved.version())),
        Effect::Backup(Arc::new(BackupRecords { restored_from: Some(point), ..BackupRecords::default() })),
        Effect::Settings(Arc::new(merged_settings(current, saved))),
        Effect::Access(Arc::new(merged_access(current.access(), saved.access()))),
        Effect::NextProducerId(time.producer_id_after(saved.next_producer_id(), seed)),
        Effect::Hosts(Arc::new(merged_hosts(current.hosts(), saved.hosts())?)),
    ]);
    for topic in saved.topics() {
        let (placement, overrides) = &restored_topic(&planned, saved, topic, seed)?;
        // A topic that gets fewer replicas than it had gets them back when the cluster grows.
        let is_reduced =
            placement.first().is_some_and(|replicas| replicas.len() < topic.replication_factor() as usize);
        let new = NewTopic {
            is_default_factor: Some(topic.awaits_nodes || is_reduced),
            id: topic.id,
            name: topic.name.as_str(),
            placement,
            overrides,
            internal: topic.name.is_internal(),
            at: topic.created_at,
        };
        let source = RestoredFrom { point, topic: topic.id, partitions: topic.partition_count(), with_cluster };
        planned.evolve(restore_topic(&planned, new, source, &topic.earlier_partition_counts)?);
    }
    Ok(planned)
}

/// Returns the replicas and the settings that a topic of `saved` gets in `current`.
///
/// # Errors
/// Returns an error if no node takes replicas.
pub fn restored_topic(
    current: &MetadataImage,
    saved: &MetadataImage,
    topic: &TopicRecord,
    seed: u64,
) -> Result<(Vec<Vec<NodeId>>, ConfigOverrides), MetadataError> {
    let before = topic.replication_factor() as usize;
    // A topic that had a replica on every node may have wanted more, so a larger cluster gives it the usual number.
    let wanted = if before >= usable_nodes(saved) { before.max(DEFAULT_REPLICAS as usize) } else { before };
    let replicas = wanted.min(usable_nodes(current));
    let placement = place(&current.placement_nodes(), topic.partition_count(), replicas as u32, seed)?;
    let mut overrides = fitted(&topic.overrides, replicas);
    let then = saved.changed_defaults(None, topic).effective();
    let now = current.changed_defaults(None, topic).effective();
    for name in RETENTION_SETTINGS.into_iter().filter(|name| then.get(*name) != now.get(*name)) {
        let built_in = Setting::find(name).expect("it is a setting of topics").default;
        overrides
            .entry(name.to_owned())
            .or_insert_with(|| then.get(name).map_or(built_in, String::as_str).to_owned());
    }
    Ok((placement, overrides))
}

fn usable_nodes(image: &MetadataImage) -> usize {
    image.nodes().filter(|node| node.mode != NodeMode::Draining).count()
}

/// Lowers `min.insync.replicas` to a majority of the replicas.
fn fitted(settings: &ConfigOverrides, replicas: usize) -> ConfigOverrides {
    let mut settings = settings.clone();
    if let Some(value) = settings.get_mut(MIN_INSYNC_REPLICAS) {
        *value = value.parse().unwrap_or(1).min(replicas / 2 + 1).to_string();
    }
    settings
}

fn merged_settings(current: &MetadataImage, saved: &MetadataImage) -> SettingsRecords {
    // The rules of an older point mean the users that its release had.
    let mut settings =
        match current.has_level(FeatureLevel::IDENTITIES) && !saved.has_level(FeatureLevel::IDENTITIES) {
            true => current.settings().with_legacy_mapping(),
            false => SettingsRecords::clone(current.settings()),
        };
    for (scope, values) in saved.settings().iter().filter(|(scope, _)| !matches!(scope, SettingsScope::Node(_)))
    {
        let mut merged = settings.get(scope).clone();
        // The cluster of a drill must not pass for its source.
        merged
            .extend(fitted(values, usable_nodes(current)).into_iter().filter(|(name, _)| name != CLUSTER_NAME));
        settings.set(scope.clone(), merged);
    }
    settings
}

/// Hosts that only the new cluster has stay, because its users have permissions for them. Like `/`, they lose their contents.
fn merged_hosts(current: &VirtualHosts, saved: &VirtualHosts) -> Result<VirtualHosts, MetadataError> {
    let mut hosts = saved.clone();
    hosts.skip_ids(current.newest_id());
    for host in current.iter().filter(|host| saved.get(&host.name).is_none()) {
        hosts.change(&HostChange::Set { name: host.name.clone(), settings: host.settings.clone() })?;
    }
    Ok(hosts)
}

fn merged_access(current: &AccessRecords, saved: &AccessRecords) -> AccessRecords {
    let mut access = saved.clone();
    access.accounts = current.accounts_merged_with(saved);
    access.users.overlay(&current.users);
    access.quotas.overlay(&current.quotas);
    access.revocations.overlay(&current.revocations);
    for rule in current.rules.iter() {
        access.rules.add(rule.clone());
    }
    access
}
