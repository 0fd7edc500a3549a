//! What the registry compares if no index has a client's spelling of a schema. It is never stored (SR8).

use std::sync::OnceLock;

use highwater_schemas::{MapPositions, Meaning};

use crate::catalog::Catalog;
use crate::definition::{Definition, Digest, StoredSchema};

/// The digests of a schema's [`Meaning`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct Likeness {
    meaning: Digest,
    without_custom_options: Option<Digest>,
    without_oneof_options: Option<Digest>,
    /// Only those that the text states.
    pub(crate) map_positions: Option<Digest>,
}

/// The likeness of a stored schema, once a request has needed it. Only the first miss in a subject thus parses its versions.
#[derive(Debug, Default)]
pub(crate) struct LazyLikeness(OnceLock<Option<Likeness>>);

impl Likeness {
    /// Returns `None` for a schema that cannot be parsed.
    pub(crate) fn of(catalog: &Catalog, definition: &Definition) -> Option<Self> {
        let imports = catalog.imports(definition).ok()?;
        let Meaning { text, without_custom_options, without_oneof_options, map_positions } =
            Meaning::of(definition.format, &definition.text, &imports).ok()?;
        Some(Self {
            meaning: Digest::of(&text),
            without_custom_options: without_custom_options.as_deref().map(Digest::of),
            without_oneof_options: without_oneof_options.as_deref().map(Digest::of),
            map_positions: map_positions.filter(|it| it.is_stated).as_ref().map(Self::of_positions),
        })
    }

    /// It never changes, because the texts behind a schema's references never do.
    pub(crate) fn of_stored(catalog: &Catalog, stored: &StoredSchema) -> Option<Self> {
        *stored.likeness.0.get_or_init(|| Self::of(catalog, &stored.definition))
    }

    pub(crate) fn of_positions(positions: &MapPositions) -> Digest {
        Digest::of(&positions.entries)
    }

    /// Returns whether readers of this text count the entry of a map before a nested message.
    pub(crate) fn has_placeholders(self) -> bool {
        self.map_positions.is_some_and(|positions| positions != Digest::of(""))
    }

    pub(crate) fn is_same(self, stored: Self) -> bool {
        self.meaning == stored.meaning
    }

    /// Confluent's registry drops the custom options of a descriptor, and Java's classes drop those of a `oneof`.
    pub(crate) fn is_same_but_for_dropped_options(self, stored: Self) -> bool {
        self.is_same(stored)
            || self.without_custom_options == Some(stored.meaning)
            || stored.without_oneof_options == Some(self.meaning)
    }
}

/// It follows from the rest of a schema.
impl PartialEq for LazyLikeness {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for LazyLikeness {}
