//! Settings of groups and nodes that were changed while the cluster runs. The settings of nodes are defaults for topic
//! settings.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_types::dynamic_settings::{
    AMQP_REMOTE_GUEST, BACKUP_ENABLE, BALANCE_ENABLE, CLUSTER_NAME, CLUSTER_SETTINGS, LEGACY_SUBJECT_MAPPING,
    REPLICATION_THROTTLES, SUBJECT_MAPPING, group_setting, node_setting,
};
use highwater_types::topic_config::Setting;
use highwater_types::{ClusterId, ConfigError, ConfigOverrides, NodeId, TopicConfig};

use crate::topic::TopicRecord;

/// What a setting applies to.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum SettingsScope {
    /// All nodes.
    Cluster,
    /// One node. Its settings take precedence over those of the cluster.
    Node(NodeId),
    /// A consumer group or share group, by name. The group does not have to exist.
    Group(String),
}

impl SettingsScope {
    /// Looks up a setting that can be changed in this scope.
    pub(crate) fn setting(&self, name: &str) -> Result<&'static Setting, ConfigError> {
        match self {
            Self::Cluster => node_setting(name, false),
            Self::Node(_) => node_setting(name, true),
            Self::Group(_) => group_setting(name),
        }
    }
}

/// The changed settings of each scope, in canonical text form. Never contains a scope without settings.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SettingsRecords(BTreeMap<SettingsScope, ConfigOverrides>);

impl SettingsRecords {
    /// Returns the changed settings of a scope.
    pub fn get(&self, scope: &SettingsScope) -> &ConfigOverrides {
        static NONE: ConfigOverrides = ConfigOverrides::new();
        self.0.get(scope).unwrap_or(&NONE)
    }

    /// Returns the scopes with changed settings, in order.
    pub fn iter(&self) -> impl Iterator<Item = (&SettingsScope, &ConfigOverrides)> {
        self.0.iter()
    }

    /// Returns a group's value for a setting, or `None` if the group has no value of its own.
    pub fn of_group(&self, group: &str, name: &str) -> Option<&str> {
        // Heartbeats call this function, and most clusters have no such settings.
        if !matches!(self.0.last_key_value(), Some((SettingsScope::Group(_), _))) {
            return None;
        }
        self.get(&SettingsScope::Group(group.to_owned())).get(name).map(String::as_str)
    }

    /// Like [`Self::of_group`], for a setting in milliseconds.
    pub fn duration_of_group(&self, group: &str, name: &str) -> Option<Duration> {
        self.of_group(group, name)?.parse().ok().map(Duration::from_millis)
    }

    /// Returns the value of one of the [`CLUSTER_SETTINGS`].
    pub fn of_cluster(&self, name: &str) -> &str {
        let setting = CLUSTER_SETTINGS.iter().find(|setting| setting.name == name);
        let default = setting.expect("the name is a constant of the table").default;
        self.get(&SettingsScope::Cluster).get(name).map_or(default, String::as_str)
    }

    /// Returns the value of a numeric one of the [`CLUSTER_SETTINGS`].
    pub fn number_of_cluster(&self, name: &str) -> u64 {
        self.of_cluster(name).parse().expect("settings are checked before they are stored")
    }

    /// Like [`Self::number_of_cluster`], for a setting in milliseconds.
    pub fn duration_of_cluster(&self, name: &str) -> Duration {
        Duration::from_millis(self.number_of_cluster(name))
    }

    /// Returns the name of the cluster that has these settings and this id.
    pub fn cluster_name(&self, id: ClusterId) -> String {
        match self.of_cluster(CLUSTER_NAME) {
            "" => id.generated_name(),
            name => name.to_owned(),
        }
    }

    /// Returns these settings with the mapping of subjects that releases without such a setting have.
    pub(crate) fn with_legacy_mapping(&self) -> Self {
        let (mut settings, mut values) = (self.clone(), self.get(&SettingsScope::Cluster).clone());
        values.insert(SUBJECT_MAPPING.to_owned(), LEGACY_SUBJECT_MAPPING.to_owned());
        settings.set(SettingsScope::Cluster, values);
        settings
    }

    /// Returns whether the account `guest` can log in from other machines.
    pub fn allows_remote_guest(&self) -> bool {
        self.of_cluster(AMQP_REMOTE_GUEST) == "true"
    }

    /// Returns whether the cluster writes restore points.
    pub fn is_backup_enabled(&self) -> bool {
        self.of_cluster(BACKUP_ENABLE) == "true"
    }

    /// Returns whether the cluster moves replicas and leaders by itself.
    pub fn is_balancing(&self) -> bool {
        self.of_cluster(BALANCE_ENABLE) == "true"
    }

    /// Returns the defaults that were changed for a node. If `node` is `None`, returns only those that were changed
    /// for all nodes.
    pub fn defaults_on(&self, node: Option<NodeId>) -> ChangedDefaults {
        let of_node = node.map(|node| self.get(&SettingsScope::Node(node)).clone());
        ChangedDefaults {
            cluster: self.get(&SettingsScope::Cluster).clone(),
            node: of_node.unwrap_or_default(),
        }
    }

    /// Returns the value that a numeric setting of nodes has on one of them.
    pub fn number_on(&self, node: NodeId, setting: &Setting) -> u64 {
        let changed = [SettingsScope::Node(node), SettingsScope::Cluster]
            .iter()
            .find_map(|scope| self.get(scope).get(setting.name));
        changed
            .map_or(setting.default, String::as_str)
            .parse()
            .expect("settings are checked before they are stored")
    }

    /// Returns the lowest replication throttle that is set for a node, in bytes per second.
    pub fn replication_throttle(&self, node: NodeId) -> Option<u64> {
        let (own, all) = (self.get(&SettingsScope::Node(node)), self.get(&SettingsScope::Cluster));
        let rate = |setting: &Setting| own.get(setting.name).or_else(|| all.get(setting.name))?.parse().ok();
        REPLICATION_THROTTLES.iter().filter_map(rate).min()
    }

    /// Replaces the settings of a scope. Returns the previous ones.
    pub(crate) fn set(&mut self, scope: SettingsScope, settings: ConfigOverrides) -> Option<ConfigOverrides> {
        match settings.is_empty() {
            true => self.0.remove(&scope),
            false => self.0.insert(scope, settings),
        }
    }
}

/// Defaults of topic settings that were changed. They apply to topics that do not override them. Can also contain
/// settings that only exist for nodes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ChangedDefaults {
    /// Defaults for all nodes.
    pub cluster: ConfigOverrides,
    /// Defaults for one node, which take precedence.
    pub node: ConfigOverrides,
}

impl ChangedDefaults {
    /// Returns the default of each changed topic setting.
    pub fn effective(&self) -> ConfigOverrides {
        let mut defaults = self.cluster.clone();
        defaults.extend(self.node.clone());
        defaults.retain(|name, _| Setting::named(name).is_some());
        defaults
    }

    /// Leaves out the defaults that would remove records. Only its own settings do that to a keyed topic.
    pub(crate) fn without_expiry(mut self) -> Self {
        for defaults in [&mut self.cluster, &mut self.node] {
            defaults.retain(|name, _| name != "cleanup.policy" && !name.starts_with("retention."));
        }
        self
    }

    /// Returns the settings of a topic to which these defaults apply.
    pub(crate) fn config_of(&self, topic: &TopicRecord) -> TopicConfig {
        let mut settings = self.effective();
        if settings.is_empty() {
            return topic.config.clone();
        }
        settings.extend(topic.overrides.clone());
        TopicConfig::from_overrides(&settings).expect("settings are checked before they are stored")
    }
}
