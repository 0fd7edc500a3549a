//! All that a registry contains.

use std::collections::BTreeMap;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use highwater_client::{Admin, ClientError, v1};
use serde::Serialize;

use super::CONCURRENT_CALLS_MAX;
use crate::commands::schema::settings::READONLY;

/// The name under which the registry has its own settings, among those of the subjects.
pub(crate) const REGISTRY: &str = "";

#[derive(Debug, Default)]
pub(crate) struct Contents {
    /// By subject and number, including the soft-deleted ones.
    pub(crate) versions: BTreeMap<String, BTreeMap<u32, v1::SchemaVersion>>,
    pub(crate) configs: BTreeMap<String, Config>,
    /// A subject that follows the registry has no entry.
    pub(crate) modes: BTreeMap<String, String>,
    /// What a copy must not leave behind, and cannot take along.
    pub(crate) obstacles: Vec<String>,
    /// What a copy leaves behind.
    pub(crate) omissions: Vec<String>,
}

/// The settings other than the mode. Serializes as the body of `PUT /config`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Config {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) compatibility: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) normalize: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) compatibility_group: Option<String>,
}

impl Contents {
    pub(crate) async fn of_cluster(admin: &Admin) -> Result<Self, ClientError> {
        let request = v1::ListSchemaVersionsRequest {
            deleted: v1::DeletedSchemas::Included.into(),
            include_definitions: true,
            ..Default::default()
        };
        let mut contents = Self::default();
        admin.list_schema_versions(&request).await?.into_iter().for_each(|version| contents.add(version));
        let scopes: Vec<_> = contents.versions.keys().cloned().chain([REGISTRY.to_owned()]).collect();
        let fetch = async |subject| {
            let request = v1::GetSchemaSettingsRequest { subject };
            admin.get_schema_settings(&request).await.map(|found| (request.subject, found))
        };
        let mut answers = stream::iter(scopes).map(&fetch).buffered(CONCURRENT_CALLS_MAX);
        while let Some((scope, found)) = answers.try_next().await? {
            // Another registry may have other defaults.
            let settings = if scope == REGISTRY { found.effective } else { found.own };
            let v1::SchemaSettings { compatibility, normalize, compatibility_group, mode } =
                settings.unwrap_or_default();
            contents.modes.extend(mode.map(|mode| (scope.clone(), mode)));
            contents.set_config(scope, Config { compatibility, normalize, compatibility_group });
        }
        Ok(contents)
    }

    pub(crate) fn add(&mut self, version: v1::SchemaVersion) {
        self.versions.entry(version.subject.clone()).or_default().insert(version.version, version);
    }

    pub(crate) fn set_config(&mut self, scope: String, mut config: Config) {
        // Some registries state this default, and others leave it out.
        if scope == REGISTRY && config.normalize == Some(false) {
            config.normalize = None;
        }
        self.configs.insert(scope, config);
    }

    pub(crate) fn version(&self, subject: &str, number: u32) -> Option<&v1::SchemaVersion> {
        self.versions.get(subject)?.get(&number)
    }

    pub(crate) fn all_versions(&self) -> impl Iterator<Item = &v1::SchemaVersion> {
        self.versions.values().flat_map(BTreeMap::values)
    }

    pub(crate) fn mode(&self, scope: &str) -> Option<&str> {
        self.modes.get(scope).map(String::as_str)
    }

    pub(crate) fn read_only_subjects(&self) -> impl Iterator<Item = &str> {
        self.versions.keys().map(String::as_str).filter(|subject| self.mode(subject) == Some(READONLY))
    }
}

impl Config {
    pub(crate) fn sets_more_than(&self, other: &Self) -> bool {
        (self.compatibility.is_some() && other.compatibility.is_none())
            || (self.normalize.is_some() && other.normalize.is_none())
            || (self.compatibility_group.is_some() && other.compatibility_group.is_none())
    }
}

pub(crate) fn version_name(version: &v1::SchemaVersion) -> String {
    format!("version {} of {}", version.version, version.subject)
}

pub(super) fn scope_name(scope: &str) -> &str {
    if scope == REGISTRY { "the registry" } else { scope }
}
