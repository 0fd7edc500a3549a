//! Settings of groups and nodes that can be changed while the cluster runs.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_controller::{ConfigChange, MetadataCommand, SettingsRecords, SettingsScope};
use highwater_types::ErrorCode;
use highwater_types::dynamic_settings::{
    CLEANER_MEMORY, CLEANER_RATE, CLUSTER_SETTINGS, REPLICATION_THROTTLES, SUBJECT_MAPPING,
    TRANSACTION_TIMEOUT_MAX, needs_bucket, node_setting,
};
use highwater_types::topic_config::{ConfigEntry, ConfigSource};
use highwater_types::{ConfigOverrides, Gather as _};

use super::Cluster;
use crate::error::BrokerError;

/// Changes to the settings of a topic, a group or a node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SettingChanges {
    /// Settings to set.
    pub set: ConfigOverrides,
    /// Names of settings to reset to their defaults.
    pub reset: Vec<String>,
}

impl SettingChanges {
    /// Converts the changes to the form in which they are proposed.
    pub fn into_commands(self) -> Vec<ConfigChange> {
        let set = self.set.into_iter().map(|(name, value)| ConfigChange::Set { name, value });
        set.chain(self.reset.into_iter().map(|name| ConfigChange::Delete { name })).collect()
    }
}

impl Cluster {
    /// Refuses to switch on backup or tiering if this node has no bucket.
    pub(super) fn check_bucket(&self, command: &MetadataCommand) -> Result<(), BrokerError> {
        let switched_on = match command {
            MetadataCommand::CreateTopic { overrides, .. } => {
                overrides.iter().find(|(name, value)| needs_bucket(name, value)).map(|(name, _)| name.as_str())
            }
            MetadataCommand::AlterTopicConfigs { changes, .. }
            | MetadataCommand::AlterSettings { changes, .. } => changes
                .iter()
                .find(|change| matches!(change, ConfigChange::Set { name, value } if needs_bucket(name, value)))
                .map(ConfigChange::name),
            _ => None,
        };
        switched_on.filter(|_| !self.has_bucket).map_or(Ok(()), |name| {
            let message =
                format!("{name}=true needs a bucket: give all nodes the same storage.url, and restart them");
            Err(BrokerError::new(ErrorCode::InvalidConfig, message))
        })
    }

    /// Returns the changed settings in this node's metadata.
    pub fn settings(&self) -> Arc<SettingsRecords> {
        Arc::clone(self.image().settings())
    }

    /// Returns the rules that map the subject of a certificate to a user.
    pub fn subject_mapping(&self) -> String {
        self.image().subject_mapping().to_owned()
    }

    /// Returns the cluster's own settings, the throttles, and the defaults for topics that were changed, ordered by name.
    pub fn cluster_settings(&self) -> Vec<ConfigEntry> {
        let settings = self.settings();
        let defaults = CLUSTER_SETTINGS
            .iter()
            .chain(REPLICATION_THROTTLES)
            .chain(&[CLEANER_MEMORY, CLEANER_RATE, TRANSACTION_TIMEOUT_MAX])
            .map(|setting| ConfigEntry {
                setting,
                // During an upgrade, another mapping applies than the default.
                value: if setting.name == SUBJECT_MAPPING {
                    self.subject_mapping()
                } else {
                    setting.default.to_owned()
                },
                source: ConfigSource::Default,
            });
        let changed = settings.get(&SettingsScope::Cluster).iter().filter_map(|(name, value)| {
            Some(ConfigEntry {
                setting: node_setting(name, false).ok()?,
                value: value.clone(),
                source: ConfigSource::Cluster,
            })
        });
        let by_name: BTreeMap<_, _> = defaults.chain(changed).map(|entry| (entry.setting.name, entry)).gather();
        by_name.into_values().collect()
    }

    /// Changes settings of a group, of a node or of the whole cluster. If `validate_only` is set, validates the change
    /// without applying it. Returns the metadata version that includes the change.
    ///
    /// # Errors
    /// Returns an error if a setting is invalid, or if the metadata cannot be changed.
    pub async fn alter_settings(
        &self,
        scope: SettingsScope,
        changes: SettingChanges,
        validate_only: bool,
    ) -> Result<u64, BrokerError> {
        let alter = MetadataCommand::AlterSettings { scope, changes: changes.into_commands() };
        self.check_or_propose(&alter, validate_only).await
    }
}
