//! Decides whether a client's schema is one that the registry already has.

use std::sync::Arc;

use highwater_broker::BrokerError;
use highwater_schemas::{Schema, SchemaError, SchemaId};
use uuid::Uuid;

use super::invalid_schema;
use crate::catalog::{Among, Catalog, Version};
use crate::definition::{Definition, Digest, Forms, StoredSchema};
use crate::settings::Spelling;
use crate::subject::Subject;

/// A schema from a request.
pub(crate) struct Candidate {
    /// With the text in the form that a registration stores.
    pub(super) definition: Definition,
    /// A schema that cannot be parsed may have been imported. It is then found by its exact text.
    pub(super) parsed: Result<Schema, SchemaError>,
    forms: Forms,
    spelling: Spelling,
}

impl Candidate {
    pub(crate) fn new(catalog: &Catalog, mut definition: Definition, spelling: Spelling) -> Self {
        let parsed = catalog.parse(&definition);
        let normalized_text = parsed.as_ref().map_or_else(|_| definition.text.clone(), Schema::normalized_text);
        let normalized = definition.digest_with(&normalized_text);
        definition.text = match (&parsed, spelling) {
            (Ok(schema), Spelling::Canonical) => schema.canonical_text(),
            _ => normalized_text,
        };
        let forms = Forms { canonical: definition.digest_with(&definition.text), normalized };
        Self { definition, parsed, forms, spelling }
    }

    pub(crate) fn schema(&self) -> Result<&Schema, BrokerError> {
        self.parsed.as_ref().map_err(invalid_schema)
    }

    /// Returns the latest version of a subject that has this schema. Metadata and rules count only if the candidate has
    /// some, because a serializer knows only the text.
    pub(crate) fn find_in<'a>(
        &self,
        catalog: &'a Catalog,
        subject: &Subject,
        among: Among,
    ) -> Option<&'a Version> {
        let fits = |own: &Option<String>, stored: &Option<String>| own.is_none() || own == stored;
        self.with_same_text(catalog)
            .filter(|stored| fits(&self.definition.metadata, &stored.definition.metadata))
            .filter(|stored| fits(&self.definition.rule_set, &stored.definition.rule_set))
            .flat_map(|stored| catalog.uses_in(stored.id, subject))
            .filter(|version| among.includes(version))
            .max_by_key(|version| version.key.number)
    }

    /// Takes the metadata and the rules of the subject's latest version, unless it has its own. Otherwise, a producer that
    /// adds a field would switch off the rule that encrypts another one.
    pub(super) fn inherit(&mut self, catalog: &Catalog, subject: &Subject) {
        let Some(latest) = catalog.latest(subject, Among::Live) else { return };
        let Definition { metadata, rule_set, .. } = &mut self.definition;
        *metadata = metadata.take().or_else(|| latest.schema.definition.metadata.clone());
        *rule_set = rule_set.take().or_else(|| latest.schema.definition.rule_set.clone());
    }

    /// Returns the id that the schema has in any subject.
    pub(super) fn existing_id(&self, catalog: &Catalog) -> Option<SchemaId> {
        let Definition { metadata, rule_set, .. } = &self.definition;
        self.with_same_text(catalog)
            .find(|stored| stored.definition.metadata == *metadata && stored.definition.rule_set == *rule_set)
            .map(|stored| stored.id)
    }

    pub(super) fn meaning(&self, catalog: &Catalog) -> Digest {
        self.definition.meaning(self.forms, |key| Some(catalog.version(key)?.schema.id))
    }

    pub(super) fn into_stored(self, catalog: &Catalog, id: SchemaId, guid: Option<Uuid>) -> Arc<StoredSchema> {
        let meaning = self.meaning(catalog);
        let guid = guid.unwrap_or_else(|| meaning.guid());
        Arc::new(StoredSchema { id, guid, definition: self.definition, forms: self.forms, meaning })
    }

    fn with_same_text<'a>(&self, catalog: &'a Catalog) -> impl Iterator<Item = &'a Arc<StoredSchema>> {
        let similar = catalog.schemas_normalized_to(self.forms.normalized);
        similar.filter(|stored| self.spelling == Spelling::Normalized || stored.forms == self.forms)
    }
}
