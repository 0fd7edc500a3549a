//! Resolves a schema's references, only within the registry (SR7).

use std::collections::BTreeSet;

use highwater_schemas::limits::{IMPORTS_MAX, RESOLVED_BYTES_MAX};
use highwater_schemas::{Import, Schema, SchemaError};

use super::Catalog;
use crate::definition::{Definition, Reference};

/// A reference whose own references are being resolved.
struct Open<'a> {
    import: Option<Import<'a>>,
    rest: std::slice::Iter<'a, Reference>,
}

impl Catalog {
    pub(crate) fn parse(&self, definition: &Definition) -> Result<Schema, SchemaError> {
        Schema::parse(definition.format, &definition.text, &self.imports(definition)?)
    }

    /// Returns the direct and indirect references, each after its own. Of two with one name, a direct one counts, or
    /// else the first.
    pub(crate) fn imports<'a>(&'a self, definition: &'a Definition) -> Result<Vec<Import<'a>>, SchemaError> {
        let mut imports = Vec::new();
        let mut names = BTreeSet::new();
        let mut bytes = definition.text.len();
        let mut path = vec![Open { import: None, rest: definition.references.iter() }];
        while let Some(open) = path.last_mut() {
            let Some(Reference { name, version }) = open.rest.next() else {
                imports.extend(open.import);
                path.pop();
                continue;
            };
            if !names.insert(name) {
                continue;
            }
            let direct = definition.references.iter().find(|reference| reference.name == *name);
            let version = direct.map_or(version, |reference| &reference.version);
            let found =
                self.version(version).ok_or_else(|| SchemaError::UnknownReference { name: name.clone() })?;
            let Definition { text, references, .. } = &found.schema.definition;
            bytes += text.len();
            if names.len() > IMPORTS_MAX {
                return Err(SchemaError::TooLarge { what: "references", max: IMPORTS_MAX });
            }
            if bytes > RESOLVED_BYTES_MAX {
                return Err(SchemaError::TooLarge {
                    what: "bytes with its references",
                    max: RESOLVED_BYTES_MAX,
                });
            }
            path.push(Open { import: Some(Import { name, text }), rest: references.iter() });
        }
        Ok(imports)
    }
}
