//! Decides whether a client's schema is one that the registry already has.
//!
//! The digests of its text come first, so each answer of a release stays (SR8). Only then does its meaning count.

use std::cell::OnceCell;
use std::sync::Arc;

use highwater_broker::BrokerError;
use highwater_schemas::{Format, MapPositions, Schema, SchemaError, SchemaId};
use highwater_types::ErrorCode;
use uuid::Uuid;

use super::invalid_schema;
use crate::catalog::{Among, Catalog, Version};
use crate::definition::{Definition, Digest, Forms, StoredSchema};
use crate::likeness::{LazyLikeness, Likeness};
use crate::settings::Spelling;
use crate::subject::Subject;
use crate::version_property;

/// A schema from a request.
pub(crate) struct Candidate {
    /// With the text in the form that a registration stores.
    pub(super) definition: Definition,
    /// A schema that cannot be parsed may have been imported. It is then found by its exact text.
    pub(super) parsed: Result<Schema, SchemaError>,
    sent: Definition,
    likeness: OnceCell<Option<Likeness>>,
    forms: Forms,
    spelling: Spelling,
    skips_map_entries: bool,
}

/// Whether the client and the readers of a stored schema number its nested Protobuf messages alike (SR9).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Indexes {
    Differ,
    MayAgree,
    Agree,
}

impl Candidate {
    pub(crate) fn new(catalog: &Catalog, sent: Definition, spelling: Spelling) -> Self {
        let parsed = catalog.parse(&sent);
        let normalized_text = parsed.as_ref().map_or_else(|_| sent.text.clone(), Schema::normalized_text);
        let normalized = sent.digest_with(&normalized_text);
        let text = match (&parsed, spelling) {
            (Ok(schema), Spelling::Canonical) => schema.canonical_text(),
            _ => normalized_text,
        };
        let forms = Forms { canonical: sent.digest_with(&text), normalized };
        let definition = Definition { text, ..sent.clone() };
        Self { definition, parsed, sent, likeness: OnceCell::new(), forms, spelling, skips_map_entries: false }
    }

    /// Notes whether the producer leaves the entries of maps out of its indexes. Either its request says so, or it is
    /// Java's with `normalize`: only that one sends a text with the entries written out. A descriptor is in base64.
    pub(crate) fn of_producer(self, skips_map_entries: bool, normalizes: bool) -> Self {
        let positions = self.parsed.as_ref().ok().and_then(Schema::with_map_positions);
        let is_from_java =
            self.sent.text.contains('{') && positions.is_some_and(|(_, it)| !it.entries.is_empty());
        Self { skips_map_entries: skips_map_entries || (normalizes && is_from_java), ..self }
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
        self.find(catalog, subject, among, Likeness::is_same, Indexes::MayAgree)
    }

    /// Like [`Candidate::find_in`], and also allows for the options that others drop. A registration must not, because a
    /// user may have added or removed them. The last choice is a version that numbers its nested messages in another way.
    pub(super) fn look_up<'a>(
        &self,
        catalog: &'a Catalog,
        subject: &Subject,
        among: Among,
    ) -> Result<&'a Version, BrokerError> {
        let similar =
            |least| self.find(catalog, subject, among, Likeness::is_same_but_for_dropped_options, least);
        let found = self.find_in(catalog, subject, among).or_else(|| similar(Indexes::MayAgree));
        if let Some(version) = found.or_else(|| similar(Indexes::Differ)) {
            return Ok(version);
        }
        self.schema()?;
        let message = format!("no version of subject '{subject}' has this schema");
        Err(BrokerError::new(ErrorCode::UnknownSchema, message))
    }

    /// Returns whether the placeholders of a stored schema would make its readers mistake this producer's nested messages.
    pub(super) fn is_misread_with(&self, catalog: &Catalog, stored: &StoredSchema) -> bool {
        has_placeholders(catalog, stored) && self.indexes(catalog, stored) == Indexes::Differ
    }

    /// Returns whether this is another spelling of a stored schema, with the same metadata and rules.
    pub(super) fn is_spelling_of(&self, catalog: &Catalog, stored: &StoredSchema) -> bool {
        self.has_same_contract(stored)
            && self.is_like(catalog, stored, Likeness::is_same_but_for_dropped_options)
            && self.indexes(catalog, stored) != Indexes::Differ
    }

    /// Takes the metadata and the rules of the subject's latest version, unless it has its own. Otherwise, a producer that
    /// adds a field would switch off the rule that encrypts another one.
    pub(super) fn inherit(&mut self, catalog: &Catalog, subject: &Subject) {
        let Some(latest) = catalog.latest(subject, Among::Live) else { return };
        let Definition { metadata, rule_set, .. } = &mut self.definition;
        *metadata = metadata.take().or_else(|| latest.schema.definition.metadata.clone());
        *rule_set = rule_set.take().or_else(|| latest.schema.definition.rule_set.clone());
    }

    /// Puts the positions of the maps into the text to store, if they are known. Returns their digest.
    pub(super) fn state_map_positions(&mut self) -> Option<Digest> {
        let (text, positions) = self.map_positions()?;
        let (text, digest) = (text.to_owned(), Likeness::of_positions(positions));
        self.definition.text = text;
        Some(digest)
    }

    /// Returns the id that the schema has in any subject, with these positions of its maps, or else without placeholders.
    pub(super) fn existing_id(&self, catalog: &Catalog, positions: Option<Digest>) -> Option<SchemaId> {
        let has_positions = |stored| match positions {
            Some(_) => stated_positions(catalog, stored) == positions,
            None => !has_placeholders(catalog, stored),
        };
        self.with_same_text(catalog)
            .find(|stored| self.has_same_contract(stored) && has_positions(stored))
            .map(|stored| stored.id)
    }

    pub(super) fn meaning(&self, catalog: &Catalog) -> Digest {
        self.definition.meaning(self.forms, |key| Some(catalog.version(key)?.schema.id))
    }

    /// Takes the digests of the exact text if the id has had those: a release could not parse all that this one can.
    pub(super) fn keep_digests_of(&mut self, catalog: &Catalog, id: SchemaId) {
        let parsed_forms = std::mem::replace(&mut self.forms, unparsed_forms(&self.sent));
        if catalog.meaning_of(id) != Some(self.meaning(catalog)) {
            self.forms = parsed_forms;
        }
    }

    pub(super) fn into_stored(self, catalog: &Catalog, id: SchemaId, guid: Option<Uuid>) -> Arc<StoredSchema> {
        let meaning = self.meaning(catalog);
        let guid = guid.unwrap_or_else(|| meaning.guid());
        let Self { definition, forms, .. } = self;
        Arc::new(StoredSchema { id, guid, definition, forms, meaning, likeness: LazyLikeness::default() })
    }

    fn find<'a>(
        &self,
        catalog: &'a Catalog,
        subject: &Subject,
        among: Among,
        is_like: fn(Likeness, Likeness) -> bool,
        least: Indexes,
    ) -> Option<&'a Version> {
        let in_subject = |stored: &Arc<StoredSchema>| catalog.uses_in(stored.id, subject);
        let best = |versions: &mut dyn Iterator<Item = &'a Version>| {
            let ranked = versions.filter(|version| among.includes(version)).filter_map(|version| {
                let has_exact_metadata = self.fits_contract(&version.schema)?;
                let indexes =
                    Some(self.indexes(catalog, &version.schema)).filter(|indexes| *indexes >= least)?;
                Some(((has_exact_metadata, indexes, version.key.number), version))
            });
            ranked.max_by_key(|(rank, _)| *rank).map(|(_, version)| version)
        };
        let has_same_meaning = |version: &&Version| self.is_like(catalog, &version.schema, is_like);
        best(&mut self.imported_unparsed(catalog).flat_map(in_subject))
            .or_else(|| best(&mut self.with_same_text(catalog).flat_map(in_subject)))
            .or_else(|| best(&mut catalog.versions_of(subject, among).filter(has_same_meaning)))
    }

    fn with_same_text<'a>(&self, catalog: &'a Catalog) -> impl Iterator<Item = &'a Arc<StoredSchema>> {
        let similar = catalog.schemas_normalized_to(self.forms.normalized);
        similar.filter(|stored| self.spelling == Spelling::Normalized || stored.forms == self.forms)
    }

    /// Returns the schemas with this exact text that a release has imported without being able to parse it.
    fn imported_unparsed<'a>(&self, catalog: &'a Catalog) -> impl Iterator<Item = &'a Arc<StoredSchema>> {
        let forms = Some(unparsed_forms(&self.sent)).filter(|forms| forms.normalized != self.forms.normalized);
        forms.into_iter().flat_map(|forms| catalog.schemas_normalized_to(forms.normalized))
    }

    fn is_like(
        &self,
        catalog: &Catalog,
        stored: &StoredSchema,
        is_like: fn(Likeness, Likeness) -> bool,
    ) -> bool {
        self.parsed.is_ok()
            && self.sent.has_references_of(&stored.definition)
            && self.likeness.get_or_init(|| Likeness::of(catalog, &self.sent)).is_some_and(|own| {
                Likeness::of_stored(catalog, stored).is_some_and(|stored| is_like(own, stored))
            })
    }

    fn has_same_contract(&self, stored: &StoredSchema) -> bool {
        let Definition { metadata, rule_set, .. } = &self.definition;
        stored.definition.metadata == *metadata && stored.definition.rule_set == *rule_set
    }

    /// Returns `None` for other metadata or rules, and `false` if only the number in the metadata differs.
    fn fits_contract(&self, stored: &StoredSchema) -> Option<bool> {
        let (own, stored) = (&self.definition, &stored.definition);
        let fits = |own: &Option<String>, stored: &Option<String>| own.is_none() || own == stored;
        let is_exact = fits(&own.metadata, &stored.metadata);
        let has_metadata = is_exact
            || version_property::is_same_but_for_it(own.metadata.as_deref(), stored.metadata.as_deref());
        (has_metadata && fits(&own.rule_set, &stored.rule_set)).then_some(is_exact)
    }

    fn indexes(&self, catalog: &Catalog, stored: &StoredSchema) -> Indexes {
        if self.skips_map_entries && has_placeholders(catalog, stored) {
            return Indexes::Differ;
        }
        let Some((_, own)) = self.map_positions() else { return Indexes::MayAgree };
        match stated_positions(catalog, stored) {
            Some(stated) if stated != Likeness::of_positions(own) => Indexes::Differ,
            // Without an entry before a message, a text that states nothing is read in the same way.
            Some(_) if !own.entries.is_empty() => Indexes::Agree,
            _ => Indexes::MayAgree,
        }
    }

    /// A normalized text has no placeholders.
    fn map_positions(&self) -> Option<(&str, &MapPositions)> {
        let counts = self.spelling == Spelling::Canonical && !self.skips_map_entries;
        self.parsed.as_ref().ok().filter(|_| counts)?.with_map_positions()
    }
}

fn unparsed_forms(sent: &Definition) -> Forms {
    let digest = sent.digest_with(&sent.text);
    Forms { canonical: digest, normalized: digest }
}

fn stated_positions(catalog: &Catalog, stored: &StoredSchema) -> Option<Digest> {
    Likeness::of_stored(catalog, stored)?.map_positions
}

fn has_placeholders(catalog: &Catalog, stored: &StoredSchema) -> bool {
    stored.definition.format == Format::Protobuf
        && Likeness::of_stored(catalog, stored).is_some_and(Likeness::has_placeholders)
}
