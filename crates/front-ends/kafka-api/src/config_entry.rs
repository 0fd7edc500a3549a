//! A configuration entry, as reported to Kafka clients.

use highwater_kafka_wire::messages::create_topics::CreatableTopicConfigs;
use highwater_kafka_wire::messages::describe_configs::{DescribeConfigsResourceResult, DescribeConfigsSynonym};
use highwater_types::topic_config::{Setting, SettingType};

/// Type of a value. The discriminants are the values in Kafka's protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(i8)]
pub(crate) enum ConfigType {
    Boolean = 1,
    String = 2,
    Int = 3,
    Long = 5,
    Double = 6,
    List = 7,
}

impl ConfigType {
    /// Returns Kafka's type for a setting.
    pub(crate) fn of(setting: &Setting) -> Self {
        match setting.kind {
            SettingType::Number { max, .. } if i32::try_from(max).is_ok() => Self::Int,
            SettingType::Number { .. } => Self::Long,
            SettingType::Ratio => Self::Double,
            _ if setting.is_boolean() => Self::Boolean,
            _ if is_list(setting) => Self::List,
            SettingType::Choice { .. } | SettingType::Replicas | SettingType::Name | SettingType::Text => {
                Self::String
            }
        }
    }
}

/// Returns whether a setting is a list. Clients can add and remove individual items of a list.
pub(crate) fn is_list(setting: &Setting) -> bool {
    setting.name == "cleanup.policy" || setting.kind == SettingType::Replicas
}

/// Where a value comes from. The discriminants are the values in Kafka's protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(i8)]
pub(crate) enum ConfigSource {
    Topic = 1,
    /// Changed for one node while the cluster runs.
    Node = 2,
    /// Changed for all nodes while the cluster runs.
    Cluster = 3,
    /// The node's settings file.
    NodeSettings = 4,
    Default = 5,
    Group = 8,
}

/// The value of a setting in one source. A source with higher precedence can override it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Synonym {
    pub(crate) name: &'static str,
    pub(crate) value: Option<String>,
    pub(crate) source: ConfigSource,
}

/// A setting with its current value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ConfigEntry {
    pub(crate) name: &'static str,
    pub(crate) value: Option<String>,
    pub(crate) source: ConfigSource,
    pub(crate) value_type: ConfigType,
    pub(crate) is_read_only: bool,
    /// The setting's values in all sources that define it, highest precedence first.
    pub(crate) synonyms: Vec<Synonym>,
    pub(crate) documentation: &'static str,
}

impl ConfigEntry {
    /// Creates the entry of a setting that can be changed, with its default value. `node_setting` is the node setting
    /// that contains the default, if there is one.
    pub(crate) fn with_default(setting: &'static Setting, node_setting: Option<&'static str>) -> Self {
        let (value, source) = (Some(setting.default.to_owned()), ConfigSource::Default);
        let synonym = node_setting.map(|name| Synonym { name, value: value.clone(), source });
        Self {
            name: setting.name,
            value,
            source,
            value_type: ConfigType::of(setting),
            is_read_only: false,
            synonyms: synonym.into_iter().collect(),
            documentation: setting.documentation,
        }
    }

    /// Sets a value that takes precedence over the current one. `name` is the setting that contains it.
    pub(crate) fn override_value(&mut self, name: &'static str, value: &str, source: ConfigSource) {
        // Java prints each ratio with a point, and tools compare the texts.
        let fraction = if self.value_type == ConfigType::Double && !value.contains('.') { ".0" } else { "" };
        self.value = Some(format!("{value}{fraction}"));
        self.source = source;
        self.synonyms.insert(0, Synonym { name, value: self.value.clone(), source });
    }

    /// Converts the entry to the format of `DescribeConfigs` responses.
    pub(crate) fn describe(
        self,
        with_synonyms: bool,
        with_documentation: bool,
    ) -> DescribeConfigsResourceResult {
        let synonym = |synonym: Synonym| DescribeConfigsSynonym {
            name: synonym.name.to_owned(),
            value: synonym.value,
            source: synonym.source as i8,
        };
        DescribeConfigsResourceResult {
            name: self.name.to_owned(),
            value: self.value,
            read_only: self.is_read_only,
            config_source: self.source as i8,
            is_sensitive: false,
            synonyms: self.synonyms.into_iter().filter(|_| with_synonyms).map(synonym).collect(),
            config_type: self.value_type as i8,
            documentation: with_documentation.then(|| self.documentation.to_owned()),
        }
    }

    /// Converts the entry to the format of `CreateTopics` responses.
    pub(crate) fn of_created_topic(self) -> CreatableTopicConfigs {
        CreatableTopicConfigs {
            name: self.name.to_owned(),
            value: self.value,
            read_only: self.is_read_only,
            config_source: self.source as i8,
            is_sensitive: false,
        }
    }
}
