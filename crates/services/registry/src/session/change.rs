//! The calls that change the registry.

use std::sync::Once;

use highwater_broker::BrokerError;
use highwater_gateway::to;
use highwater_proto::v1;
use prost::Message as _;

use super::{Answer, RegistrySession, convert};
use crate::catalog::Deletion;
use crate::decide::{ImportMode, Registered, SettingsChange};
use crate::settings::{Mode, Spelling};
use crate::subject::{Subject, VersionChoice, VersionNumber};

/// With their digests, this many fit into one record of the log.
const IMPORTED_VERSIONS_MAX: usize = 50_000;

impl RegistrySession {
    /// Only a new version enters the audit log, because producers register their schemas whenever they start.
    pub fn register_schema(self, request: v1::RegisterSchemaRequest) -> Answer<v1::RegisterSchemaResponse> {
        Box::pin(async move {
            self.rights.require(to::RegisterSchema, &request.subject)?;
            let subject = Subject::new(&request.subject)?;
            let rights = self.rights.clone();
            let spelling = Spelling::normalized_if(request.normalize);
            let expected =
                Some(VersionNumber(request.expected_version)).filter(|number| *number != VersionNumber::NONE);
            let logged = Once::new();
            let registered = self.registry.decide(request.encoded_len(), move |draft| {
                let candidate = convert::candidate(
                    &rights,
                    draft.catalog(),
                    &subject,
                    request.definition.as_ref(),
                    spelling,
                )?;
                let candidate = candidate.of_producer(request.skips_map_entries, request.normalize);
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
        })
    }

    /// Needs the right to delete the subject, also for a single version.
    pub fn delete_schema_versions(
        self,
        request: v1::DeleteSchemaVersionsRequest,
    ) -> Answer<v1::DeleteSchemaVersionsResponse> {
        Box::pin(async move {
            self.rights.require(to::DeleteSchemas, &request.subject)?;
            let subject = Subject::new(&request.subject)?;
            let choice = request.version.map(VersionChoice::of);
            let deletion = if request.permanent { Deletion::Permanent } else { Deletion::Soft };
            let deleted = self
                .registry
                .decide(request.encoded_len(), move |draft| draft.delete(&subject, choice, deletion));
            Ok(v1::DeleteSchemaVersionsResponse {
                versions: deleted.await?.iter().map(|number| number.0).collect(),
            })
        })
    }

    /// The start and the end of an import need a right to the cluster, because all subjects share the ids.
    pub fn alter_schema_settings(
        self,
        request: v1::AlterSchemaSettingsRequest,
    ) -> Answer<v1::AlterSchemaSettingsResponse> {
        Box::pin(async move {
            let Self { registry, rights } = self;
            let bytes = request.encoded_len();
            let subject = convert::read_scope(&request.subject)?;
            match &subject {
                Some(subject) => rights.require(to::AlterSchemaSettings, subject.as_str())?,
                None => rights.require(to::AlterClusterSettings, "AlterSchemaSettings")?,
            }
            let change = SettingsChange {
                subject,
                set: convert::read_settings(request.set.unwrap_or_default())?,
                resets_config: request.reset_config,
                resets_mode: request.reset_mode,
                is_forced: request.force,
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
        })
    }

    /// Needs the right to alter the cluster.
    pub fn import_schemas(self, request: v1::ImportSchemasRequest) -> Answer<v1::ImportSchemasResponse> {
        Box::pin(async move {
            self.rights.require(to::AlterCluster, "ImportSchemas")?;
            if request.versions.len() > IMPORTED_VERSIONS_MAX {
                let message = format!("one request imports at most {IMPORTED_VERSIONS_MAX} versions: split it");
                return Err(BrokerError::invalid_request(message));
            }
            let mode = if request.validate_only { ImportMode::ValidateOnly } else { ImportMode::Apply };
            let imported = self.registry.decide(request.encoded_len(), move |draft| {
                let versions: Result<Vec<_>, _> = request.versions.iter().map(convert::read_imported).collect();
                draft.import(&versions?, mode)
            });
            let report = imported.await?;
            Ok(v1::ImportSchemasResponse {
                conflicts: report.conflicts,
                warnings: report.warnings,
                changed_count: report.changed_count,
            })
        })
    }
}
