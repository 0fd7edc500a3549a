//! The calls that change the registry.

use std::sync::Once;

use highwater_broker::BrokerError;
use highwater_gateway::admin::ResourceKind;
use highwater_gateway::admin::{AdminCall, Call, Reply, Right, Scope};
use highwater_gateway::{Action, Session, to};
use highwater_proto::v1;
use prost::Message as _;

use super::convert;
use crate::Registry;
use crate::catalog::Deletion;
use crate::decide::{ImportMode, Registered, SettingsChange};
use crate::settings::{Mode, Spelling};
use crate::subject::{Subject, VersionChoice, VersionNumber};

/// With their digests, this many fit into one record of the log.
const IMPORTED_VERSIONS_MAX: usize = 50_000;

/// Only a new version enters the audit log, because producers register their schemas whenever they start.
impl AdminCall<Registry> for v1::RegisterSchemaRequest {
    type Right = to::RegisterSchema;

    fn scope(&self) -> Scope<'_> {
        Scope::Named(&self.subject)
    }

    async fn run(self, call: &Call<'_, Self::Right, Registry>) -> Reply<Self> {
        let registry = call.service;
        let rights = call.session.rights();
        let subject = Subject::new(&self.subject)?;
        let rights = rights.clone();
        let spelling = Spelling::normalized_if(self.normalize);
        let expected =
            Some(VersionNumber(self.expected_version)).filter(|number| *number != VersionNumber::NONE);
        let logged = Once::new();
        let registered = registry.decide(self.encoded_len(), move |draft| {
            let candidate =
                convert::candidate(&rights, draft.catalog(), &subject, self.definition.as_ref(), spelling)?;
            let candidate = candidate.of_producer(self.skips_map_entries, self.normalize);
            let registered = draft.register(&subject, candidate, expected)?;
            // Before the append, which can take effect although the client has left.
            if matches!(registered, Registered::New(_)) {
                logged.call_once(|| rights.log_change(&format_args!("add a version to subject {subject}")));
            }
            Ok(registered)
        });
        let registered = registered.await?;
        let (Registered::New(version) | Registered::Existing(version)) = &registered;
        Ok(v1::RegisterSchemaResponse {
            version: Some(convert::write_version(
                version,
                Some(convert::write_definition(&version.schema.definition)),
            )),
            is_new: matches!(registered, Registered::New(_)),
        })
    }
}

impl AdminCall<Registry> for v1::DeleteSchemaVersionsRequest {
    type Right = to::DeleteSchemas;

    fn scope(&self) -> Scope<'_> {
        Scope::Named(&self.subject)
    }

    async fn run(self, call: &Call<'_, Self::Right, Registry>) -> Reply<Self> {
        let registry = call.service;
        let subject = Subject::new(&self.subject)?;
        let choice = self.version.map(VersionChoice::of);
        let deletion = if self.permanent { Deletion::Permanent } else { Deletion::Soft };
        let deleted =
            registry.decide(self.encoded_len(), move |draft| draft.delete(&subject, choice, deletion));
        Ok(v1::DeleteSchemaVersionsResponse {
            versions: deleted.await?.iter().map(|number| number.0).collect(),
        })
    }
}

/// The start and the end of an import need a right to the cluster, because all subjects share the ids.
impl AdminCall<Registry> for v1::AlterSchemaSettingsRequest {
    type Right = ToAlterSettings;

    fn scope(&self) -> Scope<'_> {
        Scope::Named(&self.subject)
    }

    async fn run(self, call: &Call<'_, Self::Right, Registry>) -> Reply<Self> {
        let registry = call.service;
        let rights = call.session.rights().clone();
        let bytes = self.encoded_len();
        let subject = convert::read_scope(&self.subject)?;
        let change = SettingsChange {
            subject,
            set: convert::read_settings(self.set.unwrap_or_default())?,
            resets_config: self.reset_config,
            resets_mode: self.reset_mode,
            is_forced: self.force,
        };
        let altered = registry.decide(bytes, move |draft| {
            let subject = change.subject.as_ref();
            let before = draft.catalog().clone();
            draft.alter_settings(&change)?;
            let [was_importing, is_importing] =
                [&before, draft.catalog()].map(|catalog| catalog.settings(subject).mode() == Mode::Import);
            if was_importing != is_importing {
                rights.require(to::AlterCluster, "start or end an import of schemas")?;
            }
            let previous = convert::write_settings(&before, subject);
            Ok(v1::AlterSchemaSettingsResponse {
                previous: previous.own,
                previous_effective: previous.effective,
            })
        });
        altered.await
    }
}

impl AdminCall<Registry> for v1::ImportSchemasRequest {
    type Right = to::AlterCluster;

    async fn run(self, call: &Call<'_, Self::Right, Registry>) -> Reply<Self> {
        let registry = call.service;
        if self.versions.len() > IMPORTED_VERSIONS_MAX {
            let message = format!("one request imports at most {IMPORTED_VERSIONS_MAX} versions: split it");
            return Err(BrokerError::invalid_request(message));
        }
        let mode = if self.validate_only { ImportMode::ValidateOnly } else { ImportMode::Apply };
        let imported = registry.decide(self.encoded_len(), move |draft| {
            let versions: Result<Vec<_>, _> = self.versions.iter().map(convert::read_imported).collect();
            draft.import(&versions?, mode)
        });
        let report = imported.await?;
        Ok(v1::ImportSchemasResponse {
            conflicts: report.conflicts,
            warnings: report.warnings,
            changed_count: report.changed_count,
        })
    }
}

/// The right to the settings of a subject. Without a subject, they are the registry's, which count as the cluster's.
pub struct ToAlterSettings;

impl Right<Registry> for ToAlterSettings {
    const KIND: ResourceKind = <to::AlterSchemaSettings as Action>::KIND;

    fn check(_: &Registry, session: &Session, scope: &Scope<'_>) -> Result<(), BrokerError> {
        match convert::read_scope(scope.name())? {
            Some(subject) => session.rights().require(to::AlterSchemaSettings, subject.as_str()),
            None => session.rights().require(to::AlterClusterSettings, "AlterSchemaSettings"),
        }
    }
}
