//! Decides whether a topic may be created. A deleted topic's name can be reused immediately.

use std::sync::Arc;

use highwater_types::dynamic_settings::{
    AMQP_REMOTE_GUEST, CLUSTER_NAME, CLUSTER_SETTINGS, IDENTITY_SETTINGS, SHARE_ISOLATION_LEVEL,
    TRANSACTION_TIMEOUT_MAX, needs_bucket,
};
use highwater_types::topic_config::{DELETION_PROTECTION, KEYED, SCHEMA_SETTINGS, Setting};
use highwater_types::{ConfigOverrides, NodeId, TimestampMs, TopicConfig, TopicId, TopicName};

use super::{Decision, Effect, partitions};
use crate::cluster::FeatureLevel;
use crate::delta::MetadataChange;
use crate::error::MetadataError;
use crate::image::MetadataImage;
use crate::node::NodeMode;
use crate::response::Outcome;
use crate::topic::{DEFAULT_REPLICAS, TopicRecord};

/// Arguments of a command that creates a topic.
pub(crate) struct NewTopic<'a> {
    pub(crate) id: TopicId,
    pub(crate) name: &'a str,
    pub(crate) placement: &'a [Vec<NodeId>],
    pub(crate) overrides: &'a ConfigOverrides,
    pub(crate) internal: bool,
    /// `None` if no request names a factor, as for a queue or a restore. A replica on each node then counts as the default.
    pub(crate) is_default_factor: Option<bool>,
    pub(crate) at: TimestampMs,
}

pub(super) fn create(image: &MetadataImage, new: NewTopic<'_>) -> Result<Decision, MetadataError> {
    let name = TopicName::new(new.name)?;
    if let Some(existing) = image.topic(new.id) {
        if existing.name != name {
            return Err(MetadataError::TopicIdUsed { topic: new.id });
        }
        let partitions = existing.partition_count();
        return Ok(Decision::unchanged(Outcome::TopicCreated { topic: new.id, partitions }));
    }
    if image.deleted_topic(new.id).is_some() {
        return Err(MetadataError::TopicIdUsed { topic: new.id });
    }
    check_name(image, &name, new.internal)?;
    let replicas = new.placement.first().map_or(0, Vec::len);
    let partitions = partitions::creating(image, 0, replicas, new.placement)?;
    let usable_nodes = image.nodes().filter(|node| node.mode != NodeMode::Draining).count();
    let awaits_nodes = new.is_default_factor.unwrap_or(replicas == usable_nodes)
        && replicas < DEFAULT_REPLICAS as usize
        && image.has_level(FeatureLevel::GROWING_FACTORS);
    let mut topic = TopicRecord {
        id: new.id,
        name,
        overrides: ConfigOverrides::new(),
        config: TopicConfig::default(),
        partitions,
        earlier_partition_counts: Vec::new(),
        awaits_nodes,
        created_at: new.at,
        restored_from: None,
    };
    for (name, value) in new.overrides {
        let setting = Setting::find(name)?;
        topic.overrides.insert(name.clone(), checked_value(image, setting, value)?);
    }
    settle_config(image, &mut topic)?;
    Ok(Decision::change(
        Outcome::TopicCreated { topic: topic.id, partitions: topic.partition_count() },
        Effect::Topic(Arc::new(topic)),
        MetadataChange::TopicCreated(new.id),
    ))
}

/// Checks that a name is free, and is reserved for internal topics exactly if the topic is one.
pub(super) fn check_name(
    image: &MetadataImage,
    name: &TopicName,
    is_internal: bool,
) -> Result<(), MetadataError> {
    let name = name.clone();
    if name.is_internal() != is_internal {
        return Err(MetadataError::ReservedTopicName { name });
    }
    if name.is_reserved_by_first_releases() && !is_internal {
        image.require(FeatureLevel::KAFKA_TOPIC_SETTINGS)?;
    }
    match image.topic_colliding_with(name.as_str()) {
        None => Ok(()),
        Some(existing) if existing.name == name => Err(MetadataError::TopicExists { name, topic: existing.id }),
        Some(existing) => Err(MetadataError::TopicNameCollides { name, existing: existing.name.clone() }),
    }
}

/// Returns the canonical form of a value that all nodes accept.
pub(super) fn checked_value(
    image: &MetadataImage,
    setting: &Setting,
    text: &str,
) -> Result<String, MetadataError> {
    let value = setting.canonical(text)?;
    check_level(image, setting, Some(text))?;
    Ok(value)
}

/// Rejects a setting that older builds would reject, if the cluster's feature level still permits nodes with
/// such builds. `text` is the value as the client wrote it, or `None` if the setting is reset.
pub(super) fn check_level(
    image: &MetadataImage,
    setting: &Setting,
    text: Option<&str>,
) -> Result<(), MetadataError> {
    if SCHEMA_SETTINGS.iter().any(|own| own.name == setting.name) {
        return image.require(FeatureLevel::SCHEMAS);
    }
    if setting.name == KEYED.name {
        return image.require(FeatureLevel::KEYED_TOPICS);
    }
    if setting.name == SHARE_ISOLATION_LEVEL {
        return image.require(FeatureLevel::SHARE_ISOLATION);
    }
    if setting.name == AMQP_REMOTE_GUEST {
        return image.require(FeatureLevel::RABBITMQ_PARITY);
    }
    if IDENTITY_SETTINGS.contains(&setting.name) {
        return image.require(FeatureLevel::IDENTITIES);
    }
    if setting.name == CLUSTER_NAME {
        return image.require(FeatureLevel::CLUSTER_NAMES);
    }
    if setting.name.starts_with("backup.") || text.is_some_and(|text| needs_bucket(setting.name, text)) {
        return image.require(FeatureLevel::BUCKET);
    }
    if setting.name == TRANSACTION_TIMEOUT_MAX.name {
        return image.require(FeatureLevel::TRANSACTIONS);
    }
    if text.is_some_and(|text| setting.is_rejected_before_compaction(text)) {
        return image.require(FeatureLevel::COMPACTION);
    }
    if setting.name == DELETION_PROTECTION || CLUSTER_SETTINGS.iter().any(|own| own.name == setting.name) {
        return image.require(FeatureLevel::SELF_CARE);
    }
    if setting.is_rejected_by_second_release(text) {
        return image.require(FeatureLevel::KAFKA_TOOL_SETTINGS);
    }
    match setting.is_rejected_by_first_releases(text.map(str::trim)) {
        true => image.require(FeatureLevel::KAFKA_TOPIC_SETTINGS),
        false => Ok(()),
    }
}

/// Derives `config` from `overrides`, and checks that the settings are consistent with each other and with
/// the replication factor.
pub(super) fn settle_config(image: &MetadataImage, topic: &mut TopicRecord) -> Result<(), MetadataError> {
    if topic.overrides.get(KEYED.name).is_some_and(|value| value == "true") {
        // Whoever computes a key's state from its events would not notice that the first ones have expired.
        topic.overrides.entry("retention.ms".to_owned()).or_insert_with(|| "-1".to_owned());
    }
    topic.config = TopicConfig::from_overrides(&topic.overrides)?;
    image.check_replication(topic, topic.replication_factor())?;
    Ok(())
}
