//! The calls that ask about one schema, one version or one subject.

use std::collections::HashMap;
use std::sync::Arc;

use highwater_broker::BrokerError;
use highwater_gateway::compute::Effort;
use highwater_gateway::to;
use highwater_proto::v1;
use highwater_schemas::{Format, SchemaId, SchemaRef};
use highwater_types::ErrorCode;
use prost::Message as _;
use tokio::time::Instant;

use super::{Answer, RegistrySession, SCANNERS, convert};
use crate::catalog::{Among, Catalog, Version};
use crate::decide::invalid_schema;
use crate::definition::StoredSchema;
use crate::rights::{may_read, require_version};
use crate::settings::Spelling;
use crate::subject::{Subject, VersionChoice};

/// How an answer contains a Protobuf schema.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Shape {
    Text,
    Descriptor,
}

impl RegistrySession {
    /// Serves a known schema without a leader.
    pub fn get_schema(self, request: v1::GetSchemaRequest) -> Answer<v1::GetSchemaResponse> {
        Box::pin(async move {
            let name =
                convert::read_guid(&request.guid)?.map_or(SchemaRef::Id(SchemaId(request.id)), SchemaRef::Guid);
            let (catalog, schema) = self.registry.stored(&self.rights, name, Instant::now()).await?;
            let mut imports = Vec::new();
            if request.include_imports {
                for import in catalog.imports(&schema.definition).map_err(invalid_schema)? {
                    imports
                        .push(v1::SchemaImport { name: import.name.to_owned(), text: import.text.to_owned() });
                }
            }
            let subject = Subject::unchecked(&request.subject);
            let versions = catalog.uses_in(schema.id, &subject).filter(|_| may_read(&self.rights, &subject));
            let newest = versions.max_by_key(|version| (Among::Live.includes(version), version.key.number));
            let version = newest.map(|version| version.key.number.0);
            let last_id = catalog.last_id().filter(|_| request.include_last_id).map(|SchemaId(id)| id);
            let definition =
                self.definition(catalog, &schema, Shape::descriptor_if(request.serialized)).await?;
            Ok(v1::GetSchemaResponse {
                id: schema.id.0,
                guid: schema.guid.to_string(),
                definition: Some(definition),
                imports,
                version,
                last_id,
            })
        })
    }

    /// Also serves a version to those who may only read a schema that refers to it.
    pub fn get_schema_version(
        self,
        request: v1::GetSchemaVersionRequest,
    ) -> Answer<v1::GetSchemaVersionResponse> {
        Box::pin(async move {
            let subject = Subject::new(&request.subject)?;
            let choice = VersionChoice::of(request.version);
            let among = Among::all_if(request.include_deleted);
            let shape = Shape::descriptor_if(request.serialized);
            let catalog = self.registry.current().await?;
            require_version(&self.rights, &catalog, &subject, choice)?;
            let mut version = catalog.choose(&subject, choice, among)?.clone();
            if !request.properties.is_empty() {
                let (catalog, properties) = (Arc::clone(&catalog), request.properties);
                let search = move || latest_with(&catalog, &subject, choice, among, &properties);
                version = SCANNERS.run(Effort::Long, search).await?;
            }
            let mut referenced_by_ids = Vec::new();
            if request.include_referrers {
                let among = Among::all_if(request.include_deleted_referrers);
                let counts = |id: &SchemaId| catalog.uses(*id).any(|user| among.includes(user));
                referenced_by_ids.extend(catalog.referrers(&version.key).filter(counts).map(|SchemaId(id)| id));
            }
            let definition = self.definition(catalog, &version.schema, shape).await?;
            Ok(v1::GetSchemaVersionResponse {
                version: Some(convert::write_version(&version, Some(definition))),
                referenced_by_ids,
            })
        })
    }

    /// Finds what a registration would return, without the right to write.
    pub fn find_schema(self, request: v1::FindSchemaRequest) -> Answer<v1::FindSchemaResponse> {
        Box::pin(async move {
            self.rights.require(to::ReadSchemas, &request.subject)?;
            let subject = Subject::new(&request.subject)?;
            let rights = self.rights.clone();
            let among = Among::all_if(request.include_deleted);
            let shape = Shape::descriptor_if(request.serialized);
            let spelling = Spelling::normalized_if(request.normalize);
            let found = self.registry.decide(request.encoded_len(), move |draft| {
                let catalog = draft.catalog();
                catalog.choose(&subject, VersionChoice::Latest, among)?;
                let candidate =
                    convert::candidate(&rights, catalog, &subject, request.definition.as_ref(), spelling)?;
                let candidate = candidate.of_producer(request.skips_map_entries, request.normalize);
                let version = draft.look_up(&subject, &candidate, among)?;
                Ok((Arc::new(draft.catalog().clone()), version))
            });
            let (catalog, version) = found.await?;
            let definition = self.definition(catalog, &version.schema, shape).await?;
            Ok(v1::FindSchemaResponse { version: Some(convert::write_version(&version, Some(definition))) })
        })
    }

    /// Needs only the right to read, so that a build pipeline cannot register by mistake.
    pub fn check_schema_compatibility(
        self,
        request: v1::CheckSchemaCompatibilityRequest,
    ) -> Answer<v1::CheckSchemaCompatibilityResponse> {
        Box::pin(async move {
            let Self { registry, rights } = self;
            rights.require(to::ReadSchemas, &request.subject)?;
            let subject = Subject::new(&request.subject)?;
            let checked = registry.decide(request.encoded_len(), move |draft| {
                let sent = request.definition.as_ref();
                let candidate =
                    convert::candidate(&rights, draft.catalog(), &subject, sent, Spelling::Canonical)?;
                draft.check_compatibility(&subject, candidate, request.version.map(VersionChoice::of))
            });
            Ok(v1::CheckSchemaCompatibilityResponse { incompatibilities: checked.await? })
        })
    }

    /// Every user may see the registry's own settings, because they apply to that user's subjects.
    pub fn get_schema_settings(
        self,
        request: v1::GetSchemaSettingsRequest,
    ) -> Answer<v1::GetSchemaSettingsResponse> {
        Box::pin(async move {
            let subject = convert::read_scope(&request.subject)?;
            if let Some(subject) =
                subject.as_ref().filter(|subject| !self.rights.may(to::AlterSchemaSettings, subject.as_str()))
            {
                self.rights.require(to::ReadSchemas, subject.as_str())?;
            }
            Ok(convert::write_settings(&*self.registry.current().await?, subject.as_ref()))
        })
    }

    async fn definition(
        &self,
        catalog: Arc<Catalog>,
        schema: &Arc<StoredSchema>,
        shape: Shape,
    ) -> Result<v1::SchemaDefinition, BrokerError> {
        let mut definition = convert::write_definition(&schema.definition);
        if shape == Shape::Descriptor && schema.definition.format == Format::Protobuf {
            let parsed = self.registry.parse(catalog, Arc::clone(schema)).await?;
            definition.text = parsed.serialized().expect("a Protobuf schema has a descriptor");
        }
        Ok(definition)
    }
}

impl Shape {
    fn descriptor_if(condition: bool) -> Self {
        if condition { Self::Descriptor } else { Self::Text }
    }
}

fn latest_with(
    catalog: &Catalog,
    subject: &Subject,
    choice: VersionChoice,
    among: Among,
    properties: &HashMap<String, String>,
) -> Result<Version, BrokerError> {
    let is_chosen = |version: &&Version| {
        [VersionChoice::Latest, VersionChoice::Number(version.key.number)].contains(&choice)
    };
    let has_all = |version: &&Version| {
        properties.iter().all(|(name, value)| version.schema.definition.property(name).as_ref() == Some(value))
    };
    catalog.versions_of(subject, among).filter(is_chosen).rfind(has_all).cloned().ok_or_else(|| {
        BrokerError::new(
            ErrorCode::UnknownSchema,
            format!("no version of subject '{subject}' has these properties"),
        )
    })
}
