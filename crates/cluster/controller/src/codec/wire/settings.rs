//! Protobuf messages for the settings of groups and nodes. Added in feature level 10.

use std::collections::BTreeMap;

use prost::Message;

use super::ConfigChange;

/// What settings apply to. If both fields are absent, they apply to all nodes.
#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct SettingsScope {
    #[prost(uint64, optional, tag = "1")]
    pub(in crate::codec) node: Option<u64>,
    #[prost(string, optional, tag = "2")]
    pub(in crate::codec) group: Option<String>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct Settings {
    #[prost(message, optional, tag = "1")]
    pub(in crate::codec) scope: Option<SettingsScope>,
    #[prost(btree_map = "string, string", tag = "2")]
    pub(in crate::codec) values: BTreeMap<String, String>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::codec) struct AlterSettings {
    #[prost(message, optional, tag = "1")]
    pub(in crate::codec) scope: Option<SettingsScope>,
    #[prost(message, repeated, tag = "2")]
    pub(in crate::codec) changes: Vec<ConfigChange>,
}
