//! Decides whether the settings of a group, of a node or of the whole cluster can be changed.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_types::dynamic_settings::BALANCE_ENABLE;
use highwater_types::limits::{GROUP_NAME_BYTES_MAX, GROUPS_WITH_SETTINGS_MAX};
use highwater_types::{ConfigOverrides, NodeId};

use super::create_topic::{check_level, checked_value};
use super::{Decision, Effect, queue_topic};
use crate::command::ConfigChange;
use crate::delta::MetadataChange;
use crate::error::MetadataError;
use crate::image::MetadataImage;
use crate::response::Outcome;
use crate::settings::{SettingsRecords, SettingsScope};

pub(super) fn alter(
    image: &MetadataImage,
    scope: &SettingsScope,
    changes: &[ConfigChange],
) -> Result<Decision, MetadataError> {
    check_scope(image, scope)?;
    let mut changed = image.settings().get(scope).clone();
    let mut seen = BTreeSet::new();
    for change in changes {
        let setting = scope.setting(change.name())?;
        if !seen.insert(setting.name) {
            return Err(MetadataError::DuplicateSetting { name: setting.name.to_owned() });
        }
        match change {
            ConfigChange::Set { value, .. } => {
                changed.insert(setting.name.to_owned(), checked_value(image, setting, value)?);
            }
            ConfigChange::Delete { .. } => {
                check_level(image, setting, None)?;
                changed.remove(setting.name);
            }
        }
    }
    if changed == *image.settings().get(scope) {
        return Ok(Decision::unchanged(Outcome::Done));
    }
    let mut settings = SettingsRecords::clone(image.settings());
    settings.set(scope.clone(), changed);
    let groups = settings.iter().filter(|(scope, _)| matches!(scope, SettingsScope::Group(_))).count();
    if groups > GROUPS_WITH_SETTINGS_MAX {
        let (what, max) = ("groups with settings", GROUPS_WITH_SETTINGS_MAX);
        return Err(MetadataError::TooManyAccessRecords { what, max });
    }
    let (effect, change) = replace(settings);
    let mut after = image.clone();
    after.put(effect.clone());
    if *scope == SettingsScope::Cluster {
        check_topics(&after)?;
    }
    if !matches!(scope, SettingsScope::Group(_)) {
        check_queues(&after)?;
    }
    Ok(Decision::change(Outcome::Done, effect, change))
}

/// Returns the change that deletes the settings of a node, if it has any.
pub(super) fn without_node(image: &MetadataImage, node: NodeId) -> Option<(Effect, MetadataChange)> {
    let mut settings = SettingsRecords::clone(image.settings());
    settings.set(SettingsScope::Node(node), ConfigOverrides::new()).map(|_| replace(settings))
}

/// Returns the change that switches the balancer of a new cluster on.
pub(super) fn with_balancing() -> (Effect, MetadataChange) {
    let mut settings = SettingsRecords::default();
    settings.set(SettingsScope::Cluster, [(BALANCE_ENABLE.to_owned(), "true".to_owned())].into());
    replace(settings)
}

pub(super) fn replace(settings: SettingsRecords) -> (Effect, MetadataChange) {
    (Effect::Settings(Arc::new(settings)), MetadataChange::SettingsChanged)
}

fn check_scope(image: &MetadataImage, scope: &SettingsScope) -> Result<(), MetadataError> {
    match scope {
        SettingsScope::Cluster => Ok(()),
        SettingsScope::Node(node) => {
            image.node(*node).map(drop).ok_or(MetadataError::UnknownNode { node: *node })
        }
        SettingsScope::Group(name) if (1..=GROUP_NAME_BYTES_MAX).contains(&name.len()) => Ok(()),
        SettingsScope::Group(_) => {
            Err(MetadataError::NotProposed { reason: "the group's name is empty or too long" })
        }
    }
}

/// Checks that the changed defaults are valid for the existing topics.
fn check_topics(after: &MetadataImage) -> Result<(), MetadataError> {
    for topic in after.topics() {
        let checked = after.check_replication(topic, topic.replication_factor());
        checked.map_err(|reason| MetadataError::UnfitDefault { topic: topic.name.clone(), reason })?;
    }
    Ok(())
}

/// Checks that the changed defaults suit the queues on adopted topics. No default applies to the other queues.
fn check_queues(after: &MetadataImage) -> Result<(), MetadataError> {
    for queue in after.hosts().queues().filter(|queue| !queue.owns_topic) {
        if let Some(topic) = after.topic(queue.topic) {
            queue_topic::check_order(after, queue, topic)?;
        }
    }
    Ok(())
}
