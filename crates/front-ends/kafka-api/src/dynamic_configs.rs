//! Settings of nodes and groups that clients can change while the cluster runs.
//!
//! A node's settings are defaults for topics. Kafka clients use the names of Kafka's broker settings, such as
//! `log.retention.ms`. The metadata contains them under the names of the topic settings, such as `retention.ms`.

use highwater_gateway::{Grant, SettingChanges, SettingsRecords, SettingsScope, to};
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_types::ConfigOverrides;
use highwater_types::dynamic_settings::{
    CONSUMER_ASSIGNMENT_INTERVAL, CONSUMER_HEARTBEAT_INTERVAL, CONSUMER_SESSION_TIMEOUT, GROUP_SETTINGS,
    SHARE_HEARTBEAT_INTERVAL, SHARE_SESSION_TIMEOUT, settings_of_nodes_only,
};
use highwater_types::topic_config::{Setting, broker_name, setting_of_broker_name};

use crate::config_entry::{ConfigEntry, ConfigSource};
use crate::handler::Handler;
use crate::rejection::Rejection;

impl Handler {
    /// Returns the configuration of this node. If the name is empty, returns the settings that were changed for all
    /// nodes.
    pub(crate) fn configs_of_node(
        &self,
        settings: &SettingsRecords,
        name: &str,
    ) -> Result<Vec<ConfigEntry>, Rejection> {
        let scope = self.node_scope(name)?;
        let mut entries = self.options.node_configs.clone();
        // If the default replication factor is not configured, it depends on the number of nodes.
        let replicas = self.gateway.cluster().default_replication_factor().to_string();
        let factor = entries.iter_mut().find(|entry| entry.name == "default.replication.factor");
        if let Some(factor) = factor {
            factor.value = Some(replicas);
        }
        override_all(&mut entries, settings.get(&SettingsScope::Cluster), ConfigSource::Cluster);
        match scope {
            SettingsScope::Cluster => entries.retain(|entry| entry.source == ConfigSource::Cluster),
            scope => override_all(&mut entries, settings.get(&scope), ConfigSource::Node),
        }
        Ok(entries)
    }

    /// Changes the settings of this node or, if the name is empty, of all nodes. `plan` derives the changes from the
    /// settings that were changed before.
    pub(crate) async fn alter_node(
        &self,
        grant: &Grant<'_, to::AlterClusterSettings>,
        name: &str,
        validate_only: bool,
        plan: impl FnOnce(&ConfigOverrides) -> Result<SettingChanges, Rejection>,
    ) -> Result<(), Rejection> {
        let scope = self.node_scope(name)?;
        let settings = grant.settings();
        let mut current = ConfigOverrides::new();
        for (name, value) in settings.get(&scope) {
            current.insert(wire_name(name).to_owned(), value.clone());
        }
        let planned = plan(&current)?;
        let mut changes = SettingChanges::default();
        for (name, value) in planned.set {
            match stored_name(&name) {
                Some(stored) => drop(changes.set.insert(stored.to_owned(), value)),
                None => self.check_unchanged(&settings, &name, &value)?,
            }
        }
        changes.reset = planned.reset.iter().filter_map(|name| stored_name(name)).map(str::to_owned).collect();
        if changes != SettingChanges::default() {
            grant.alter_settings(scope, changes, validate_only).await?;
        }
        Ok(())
    }

    /// Rejects a new value for a setting that cannot be changed while the node runs. Accepts the current value, because
    /// some tools always send all settings.
    fn check_unchanged(&self, settings: &SettingsRecords, name: &str, value: &str) -> Result<(), Rejection> {
        let default_of_topics = broker_name(name);
        let entries = self.configs_of_node(
            settings,
            &self.options.ids.broker(self.gateway.cluster().identity().1).to_string(),
        )?;
        let entry = entries.iter().find(|entry| entry.name == default_of_topics.unwrap_or(name));
        let (code, message) = match (entry, default_of_topics) {
            (Some(entry), _) if entry.value.as_deref() == Some(value) => return Ok(()),
            (_, Some(default)) => {
                (Kafka::InvalidConfig, format!("'{name}' is a topic setting; its default is '{default}'"))
            }
            (Some(_), None) => {
                let message =
                    format!("'{name}' cannot change while the node runs: it is in the node's settings file");
                (Kafka::InvalidRequest, message)
            }
            (None, None) => (Kafka::InvalidConfig, format!("nodes have no setting '{name}'")),
        };
        Err(Rejection::new(code, message))
    }

    /// Parses the name of a node. The empty name stands for all nodes. Clients send all other requests to the node that
    /// they concern.
    fn node_scope(&self, name: &str) -> Result<SettingsScope, Rejection> {
        let own = self.gateway.cluster().identity().1;
        let broker = self.options.ids.broker(own);
        match name {
            "" => Ok(SettingsScope::Cluster),
            name if name == broker.to_string() => Ok(SettingsScope::Node(own)),
            _ => {
                let message = format!("this is broker {broker}; ask broker {name} about its configuration");
                Err(Rejection::new(Kafka::InvalidRequest, message))
            }
        }
    }

    /// Returns the configuration of a group. `own` contains the settings that were changed for it.
    pub(crate) fn configs_of_group(&self, own: &ConfigOverrides) -> Vec<ConfigEntry> {
        let entries = GROUP_SETTINGS.iter().map(|setting| {
            let mut entry = self.default_of_groups(setting);
            if let Some(value) = own.get(setting.name) {
                entry.override_value(setting.name, value, ConfigSource::Group);
            }
            entry
        });
        entries.collect()
    }

    /// Returns the entry for groups without a value of their own. Some of these values are settings of the node.
    fn default_of_groups(&self, setting: &'static Setting) -> ConfigEntry {
        let node_setting = match setting.name {
            CONSUMER_ASSIGNMENT_INTERVAL => "group.consumer.assignment.interval.ms",
            CONSUMER_HEARTBEAT_INTERVAL | SHARE_HEARTBEAT_INTERVAL => "group.consumer.heartbeat.interval.ms",
            CONSUMER_SESSION_TIMEOUT | SHARE_SESSION_TIMEOUT => "group.consumer.session.timeout.ms",
            _ => return ConfigEntry::with_default(setting, None),
        };
        let node = self.options.node_configs.iter().find(|entry| entry.name == node_setting);
        ConfigEntry {
            name: setting.name,
            is_read_only: false,
            documentation: setting.documentation,
            ..node.expect("every node has these settings").clone()
        }
    }
}

/// Returns the name in Kafka of a node's setting in the metadata.
fn wire_name(stored: &str) -> &str {
    broker_name(stored).unwrap_or(stored)
}

/// Returns the name in the metadata of a Kafka broker setting, or `None` if the setting cannot be changed.
fn stored_name(name: &str) -> Option<&'static str> {
    let of_nodes = || settings_of_nodes_only().find(|setting| setting.name == name);
    setting_of_broker_name(name).or_else(of_nodes).map(|setting| setting.name)
}

/// Overrides entries with settings from the metadata.
fn override_all(entries: &mut [ConfigEntry], settings: &ConfigOverrides, source: ConfigSource) {
    for (stored, value) in settings {
        let name = wire_name(stored);
        if let Some(entry) = entries.iter_mut().find(|entry| entry.name == name) {
            entry.override_value(entry.name, value, source);
        }
    }
}
