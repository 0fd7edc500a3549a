//! Encoding of the settings of groups and nodes, for both commands and snapshots.

use highwater_types::{ConfigOverrides, NodeId};

use super::{Reader, wire};
use crate::error::MetadataError;
use crate::settings::SettingsScope;

pub(super) fn write_scope(scope: &SettingsScope) -> wire::SettingsScope {
    match scope {
        SettingsScope::Cluster => wire::SettingsScope::default(),
        SettingsScope::Node(node) => wire::SettingsScope { node: Some(node.0), group: None },
        SettingsScope::Group(name) => wire::SettingsScope { node: None, group: Some(name.clone()) },
    }
}

pub(super) fn read_scope(
    reader: Reader,
    scope: Option<wire::SettingsScope>,
) -> Result<SettingsScope, MetadataError> {
    match reader.present(scope, "scope of settings")? {
        wire::SettingsScope { node: None, group: None } => Ok(SettingsScope::Cluster),
        wire::SettingsScope { node: Some(node), group: None } => Ok(SettingsScope::Node(NodeId(node))),
        wire::SettingsScope { node: None, group: Some(name) } => Ok(SettingsScope::Group(name)),
        wire::SettingsScope { node: Some(_), group: Some(_) } => {
            Err(reader.malformed("settings apply to a node and to a group"))
        }
    }
}

pub(super) fn write_settings((scope, values): (&SettingsScope, &ConfigOverrides)) -> wire::Settings {
    wire::Settings { scope: Some(write_scope(scope)), values: values.clone() }
}

/// Decodes the settings of one scope. Rejects settings that this build does not support.
pub(super) fn read_settings(
    reader: Reader,
    settings: wire::Settings,
) -> Result<(SettingsScope, ConfigOverrides), MetadataError> {
    let scope = read_scope(reader, settings.scope)?;
    for (name, value) in &settings.values {
        scope.setting(name)?.canonical(value)?;
    }
    match settings.values.is_empty() {
        true => Err(reader.malformed("a group or a node is listed without settings")),
        false => Ok((scope, settings.values)),
    }
}
