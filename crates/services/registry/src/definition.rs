//! What an id stands for, and the digests by which the registry recognizes it without parsing it (SR5).

use std::collections::BTreeSet;

use highwater_schemas::{Format, SchemaId};
use highwater_types::Gather as _;
use ring::digest::{Context, SHA256};
use serde_json::Value;
use uuid::Uuid;

use crate::likeness::LazyLikeness;
use crate::subject::VersionKey;

/// A schema as clients send and get it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Definition {
    pub(crate) format: Format,
    pub(crate) text: String,
    pub(crate) references: Vec<Reference>,
    /// A JSON object with sorted keys, like `rule_set`. Only clients act on their contents.
    pub(crate) metadata: Option<String>,
    pub(crate) rule_set: Option<String>,
}

/// A schema that another one imports under `name`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Reference {
    pub(crate) name: String,
    pub(crate) version: VersionKey,
}

/// A schema with an id. It never changes.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct StoredSchema {
    pub(crate) id: SchemaId,
    pub(crate) guid: Uuid,
    pub(crate) definition: Definition,
    pub(crate) forms: Forms,
    /// Covers the canonical form, the metadata, the rules, and the ids behind the references.
    pub(crate) meaning: Digest,
    pub(crate) likeness: LazyLikeness,
}

/// Each covers the format, a form of the text, and the references.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Forms {
    pub(crate) canonical: Digest,
    pub(crate) normalized: Digest,
}

/// A SHA-256 hash, so that nobody can build a schema that passes for another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Digest(pub(crate) [u8; 32]);

impl Definition {
    /// Returns the size of all its texts.
    pub(crate) fn text_bytes(&self) -> usize {
        let names = self
            .references
            .iter()
            .map(|reference| reference.name.len() + reference.version.subject.as_str().len());
        let objects = self.metadata.iter().chain(&self.rule_set).map(String::len);
        self.text.len() + names.chain(objects).sum::<usize>()
    }

    /// Returns a property of the metadata.
    pub(crate) fn property(&self, name: &str) -> Option<String> {
        let metadata: Value = serde_json::from_str(self.metadata.as_ref()?).ok()?;
        let value = metadata.get("properties")?.get(name)?;
        Some(value.as_str().map_or_else(|| value.to_string(), str::to_owned))
    }

    /// Neither order nor repetition counts: clients collect references in maps, and Go's lists a public import twice.
    fn distinct_references(&self) -> BTreeSet<&Reference> {
        self.references.iter().gather()
    }

    /// Returns whether a client that sends this can mean `stored`. Some clients list the built-in files, and others do
    /// not. A generated Avro class contains all that its schema refers to.
    pub(crate) fn has_references_of(&self, stored: &Self) -> bool {
        let is_needed = |reference: &&Reference| !self.format.has_built_in(&reference.name);
        let [own, others] = [self, stored].map(|each| each.distinct_references().into_iter().filter(is_needed));
        self.format == stored.format
            && (own.eq(others) || (self.format == Format::Avro && self.references.is_empty()))
    }

    /// See [`Forms`].
    pub(crate) fn digest_with(&self, text: &str) -> Digest {
        let mut hash = Hash::new();
        hash.add(self.format.name());
        hash.add(text);
        for Reference { name, version } in self.distinct_references() {
            hash.add(name);
            hash.add(version.subject.as_str());
            hash.add(version.number.0.to_le_bytes());
        }
        hash.finish()
    }

    /// See [`StoredSchema::meaning`].
    pub(crate) fn meaning(&self, forms: Forms, id_of: impl Fn(&VersionKey) -> Option<SchemaId>) -> Digest {
        let mut hash = Hash::new();
        hash.add(forms.canonical.0);
        hash.add(self.metadata.as_deref().unwrap_or_default());
        hash.add(self.rule_set.as_deref().unwrap_or_default());
        for SchemaId(id) in
            self.distinct_references().into_iter().filter_map(|reference| id_of(&reference.version))
        {
            hash.add(id.to_le_bytes());
        }
        hash.finish()
    }
}

impl Digest {
    pub(crate) fn of(text: &str) -> Self {
        let mut hash = Hash::new();
        hash.add(text);
        hash.finish()
    }

    pub(crate) fn and(self, other: Self) -> Self {
        let mut hash = Hash::new();
        hash.add(self.0);
        hash.add(other.0);
        hash.finish()
    }

    /// A GUID that follows from the meaning cannot get another one, even if a restore has lost it.
    pub(crate) fn guid(self) -> Uuid {
        uuid::Builder::from_custom_bytes(*self.0.first_chunk().expect("a digest is longer than a UUID"))
            .into_uuid()
    }
}

/// Hashes each part with its length, so that no bytes can move from one part to the next.
struct Hash(Context);

impl Hash {
    fn new() -> Self {
        Self(Context::new(&SHA256))
    }

    fn add(&mut self, part: impl AsRef<[u8]>) {
        self.0.update(&(part.as_ref().len() as u64).to_le_bytes());
        self.0.update(part.as_ref());
    }

    fn finish(self) -> Digest {
        Digest(self.0.finish().as_ref().try_into().expect("SHA-256 has 32 bytes"))
    }
}
