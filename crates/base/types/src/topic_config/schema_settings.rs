//! The topic settings that make a leader check records against their schemas.
//!
//! Confluent and Redpanda have other names for them. A topic stores the name that it was given, because tools such as
//! Terraform read their settings back. If it has several names of one setting, the value furthest from the default applies.

use super::TopicConfig;
use super::kafka_settings::ON_OR_OFF;
use super::setting::{Setting, SettingType, Value};

/// What a topic demands of its records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct SchemaRules {
    /// For keys that are not null.
    pub key: SchemaRule,
    /// For values that are not null.
    pub value: SchemaRule,
}

/// What a topic demands of its keys, or of its values.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct SchemaRule {
    /// How much is checked.
    pub validation: SchemaValidation,
    /// Which subject must have the schema.
    pub naming: SubjectNaming,
}

/// How much of a key or a value is checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum SchemaValidation {
    /// Any bytes are accepted.
    #[default]
    None,
    /// It must name a schema of its subject.
    Id,
    /// Its payload must also fit that schema.
    Full,
}

/// How a serializer derives the name of a subject.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum SubjectNaming {
    /// `orders-key` or `orders-value`.
    #[default]
    Topic,
    /// The name of the record's type, such as `shop.Order`.
    Record,
    /// Both, as in `orders-shop.Order`.
    TopicAndRecord,
}

/// The settings, ordered by name.
pub const SCHEMA_SETTINGS: &[Setting] = &[
    switch("confluent.key.schema.validation", |config, value| config.schemas.key.validate(value)),
    naming("confluent.key.subject.name.strategy", |config, value| config.schemas.key.name(value)),
    switch("confluent.value.schema.validation", |config, value| config.schemas.value.validate(value)),
    naming("confluent.value.subject.name.strategy", |config, value| config.schemas.value.name(value)),
    validation("key.schema.validation", |config, value| config.schemas.key.validate(value)),
    naming("key.subject.name.strategy", |config, value| config.schemas.key.name(value)),
    switch("redpanda.key.schema.id.validation", |config, value| config.schemas.key.validate(value)),
    naming("redpanda.key.subject.name.strategy", |config, value| config.schemas.key.name(value)),
    switch("redpanda.value.schema.id.validation", |config, value| config.schemas.value.validate(value)),
    naming("redpanda.value.subject.name.strategy", |config, value| config.schemas.value.name(value)),
    validation("value.schema.validation", |config, value| config.schemas.value.validate(value)),
    naming("value.subject.name.strategy", |config, value| config.schemas.value.name(value)),
];

impl SchemaRules {
    /// Returns whether any record can be rejected.
    pub fn are_enforced(self) -> bool {
        self.key.validation != SchemaValidation::None || self.value.validation != SchemaValidation::None
    }
}

impl SchemaRule {
    fn validate(&mut self, value: Value) {
        self.validation = self.validation.max(match value.word() {
            "full" => SchemaValidation::Full,
            "id" | "true" => SchemaValidation::Id,
            _ => SchemaValidation::None,
        });
    }

    fn name(&mut self, value: Value) {
        self.naming = self.naming.max(match value.word().rsplit('.').next() {
            Some("RecordNameStrategy") => SubjectNaming::Record,
            Some("TopicRecordNameStrategy") => SubjectNaming::TopicAndRecord,
            _ => SubjectNaming::Topic,
        });
    }
}

const fn validation(name: &'static str, store: fn(&mut TopicConfig, Value)) -> Setting {
    Setting {
        name,
        kind: SettingType::Choice { supported: &["none", "id", "full"], unsupported: &[] },
        default: "none",
        documentation: "'id' rejects a record unless it names a schema of its subject. 'full' also rejects it \
                        unless it fits that schema. Null is always accepted.",
        store,
    }
}

const fn switch(name: &'static str, store: fn(&mut TopicConfig, Value)) -> Setting {
    Setting {
        name,
        kind: ON_OR_OFF,
        default: "false",
        documentation: "'true' raises key.schema.validation or value.schema.validation to at least 'id'.",
        store,
    }
}

const fn naming(name: &'static str, store: fn(&mut TopicConfig, Value)) -> Setting {
    let supported = &[
        "TopicNameStrategy",
        "RecordNameStrategy",
        "TopicRecordNameStrategy",
        "io.confluent.kafka.serializers.subject.TopicNameStrategy",
        "io.confluent.kafka.serializers.subject.RecordNameStrategy",
        "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy",
    ];
    Setting {
        name,
        kind: SettingType::Choice { supported, unsupported: &[] },
        default: "TopicNameStrategy",
        documentation: "With schema validation: how the producers' serializers name the subject of a record.",
        store,
    }
}
