//! The calls that ask about one schema, one version or one subject.

use std::collections::HashMap;
use std::sync::Arc;

use highwater_broker::BrokerError;
use highwater_gateway::admin::{AdminCall, AnyUser, Call, Reply, Scope};
use highwater_gateway::compute::Effort;
use highwater_gateway::to;
use highwater_proto::v1;
use highwater_schemas::{Format, SchemaId, SchemaRef};
use highwater_types::ErrorCode;
use prost::Message as _;
use tokio::time::Instant;

use super::{SCANNERS, convert};
use crate::Registry;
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

/// Serves a known schema without a leader.
impl AdminCall<Registry> for v1::GetSchemaRequest {
    type Right = AnyUser;

    async fn run(self, call: &Call<'_, Self::Right, Registry>) -> Reply<Self> {
        let registry = call.service;
        let rights = call.session.rights();
        let name = convert::read_guid(&self.guid)?.map_or(SchemaRef::Id(SchemaId(self.id)), SchemaRef::Guid);
        let (catalog, schema) = registry.stored(rights, name, Instant::now()).await?;
        let mut imports = Vec::new();
        if self.include_imports {
            for import in catalog.imports(&schema.definition).map_err(invalid_schema)? {
                imports.push(v1::SchemaImport { name: import.name.to_owned(), text: import.text.to_owned() });
            }
        }
        let subject = Subject::unchecked(&self.subject);
        let versions = catalog.uses_in(schema.id, &subject).filter(|_| may_read(rights, &subject));
        let newest = versions.max_by_key(|version| (Among::Live.includes(version), version.key.number));
        let version = newest.map(|version| version.key.number.0);
        let last_id = catalog.last_id().filter(|_| self.include_last_id).map(|SchemaId(id)| id);
        let definition = registry.definition(catalog, &schema, Shape::descriptor_if(self.serialized)).await?;
        Ok(v1::GetSchemaResponse {
            id: schema.id.0,
            guid: schema.guid.to_string(),
            definition: Some(definition),
            imports,
            version,
            last_id,
        })
    }
}

/// Also serves a version to those who may only read a schema that refers to it.
impl AdminCall<Registry> for v1::GetSchemaVersionRequest {
    type Right = AnyUser;

    async fn run(self, call: &Call<'_, Self::Right, Registry>) -> Reply<Self> {
        let registry = call.service;
        let rights = call.session.rights();
        let subject = Subject::new(&self.subject)?;
        let choice = VersionChoice::of(self.version);
        let among = Among::all_if(self.include_deleted);
        let shape = Shape::descriptor_if(self.serialized);
        let catalog = registry.current().await?;
        require_version(rights, &catalog, &subject, choice)?;
        let mut version = catalog.choose(&subject, choice, among)?.clone();
        if !self.properties.is_empty() {
            let (catalog, properties) = (Arc::clone(&catalog), self.properties);
            let search = move || latest_with(&catalog, &subject, choice, among, &properties);
            version = SCANNERS.run(Effort::Long, search).await?;
        }
        let mut referenced_by_ids = Vec::new();
        if self.include_referrers {
            let among = Among::all_if(self.include_deleted_referrers);
            let counts = |id: &SchemaId| catalog.uses(*id).any(|user| among.includes(user));
            referenced_by_ids.extend(catalog.referrers(&version.key).filter(counts).map(|SchemaId(id)| id));
        }
        let definition = registry.definition(catalog, &version.schema, shape).await?;
        Ok(v1::GetSchemaVersionResponse {
            version: Some(convert::write_version(&version, Some(definition))),
            referenced_by_ids,
        })
    }
}

/// Finds what a registration would return, without the right to write.
impl AdminCall<Registry> for v1::FindSchemaRequest {
    type Right = to::ReadSchemas;

    fn scope(&self) -> Scope<'_> {
        Scope::Named(&self.subject)
    }

    async fn run(self, call: &Call<'_, Self::Right, Registry>) -> Reply<Self> {
        let registry = call.service;
        let rights = call.session.rights();
        let subject = Subject::new(&self.subject)?;
        let rights = rights.clone();
        let among = Among::all_if(self.include_deleted);
        let shape = Shape::descriptor_if(self.serialized);
        let spelling = Spelling::normalized_if(self.normalize);
        let found = registry.decide(self.encoded_len(), move |draft| {
            let catalog = draft.catalog();
            catalog.choose(&subject, VersionChoice::Latest, among)?;
            let candidate = convert::candidate(&rights, catalog, &subject, self.definition.as_ref(), spelling)?;
            let candidate = candidate.of_producer(self.skips_map_entries, self.normalize);
            let version = draft.look_up(&subject, &candidate, among)?;
            Ok((Arc::new(draft.catalog().clone()), version))
        });
        let (catalog, version) = found.await?;
        let definition = registry.definition(catalog, &version.schema, shape).await?;
        Ok(v1::FindSchemaResponse { version: Some(convert::write_version(&version, Some(definition))) })
    }
}

/// Needs only the right to read, so that a build pipeline cannot register by mistake.
impl AdminCall<Registry> for v1::CheckSchemaCompatibilityRequest {
    type Right = to::ReadSchemas;

    fn scope(&self) -> Scope<'_> {
        Scope::Named(&self.subject)
    }

    async fn run(self, call: &Call<'_, Self::Right, Registry>) -> Reply<Self> {
        let registry = call.service;
        let rights = call.session.rights().clone();
        let subject = Subject::new(&self.subject)?;
        let checked = registry.decide(self.encoded_len(), move |draft| {
            let sent = self.definition.as_ref();
            let candidate = convert::candidate(&rights, draft.catalog(), &subject, sent, Spelling::Canonical)?;
            draft.check_compatibility(&subject, candidate, self.version.map(VersionChoice::of))
        });
        Ok(v1::CheckSchemaCompatibilityResponse { incompatibilities: checked.await? })
    }
}

/// Every user may see the registry's own settings, because they apply to that user's subjects.
impl AdminCall<Registry> for v1::GetSchemaSettingsRequest {
    type Right = AnyUser;

    async fn run(self, call: &Call<'_, Self::Right, Registry>) -> Reply<Self> {
        let registry = call.service;
        let rights = call.session.rights();
        let subject = convert::read_scope(&self.subject)?;
        if let Some(subject) =
            subject.as_ref().filter(|subject| !rights.may(to::AlterSchemaSettings, subject.as_str()))
        {
            rights.require(to::ReadSchemas, subject.as_str())?;
        }
        Ok(convert::write_settings(&*registry.current().await?, subject.as_ref()))
    }
}

impl Registry {
    async fn definition(
        &self,
        catalog: Arc<Catalog>,
        schema: &Arc<StoredSchema>,
        shape: Shape,
    ) -> Result<v1::SchemaDefinition, BrokerError> {
        let mut definition = convert::write_definition(&schema.definition);
        if shape == Shape::Descriptor && schema.definition.format == Format::Protobuf {
            let parsed = self.parse(catalog, Arc::clone(schema)).await?;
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
