//! Keeps the schemas that were used last in their parsed form, within a limit on their memory.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_broker::BrokerError;
use highwater_schemas::{Schema, SchemaId};
use highwater_types::ErrorCode;
use parking_lot::Mutex;

use crate::catalog::Catalog;
use crate::definition::StoredSchema;

/// Memory for an entry beside its schema, or for one with an error.
const ENTRY_BYTES: usize = 1024;

/// An error is kept too, or each record with an imported, broken schema would parse it again.
type Parsed = Result<Arc<Schema>, BrokerError>;

/// No entry is ever outdated, because an id never changes its meaning.
pub(crate) struct ParsedSchemas {
    bytes_max: usize,
    kept: Mutex<Kept>,
}

#[derive(Default)]
struct Kept {
    entries: BTreeMap<SchemaId, Entry>,
    by_last_use: BTreeMap<u64, SchemaId>,
    uses: u64,
    bytes: usize,
}

struct Entry {
    parsed: Parsed,
    bytes: usize,
    last_use: u64,
}

impl ParsedSchemas {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { bytes_max, kept: Mutex::default() }
    }

    /// Never parses, so an async worker may call it.
    pub(crate) fn kept(&self, id: SchemaId) -> Option<Parsed> {
        let mut kept = self.kept.lock();
        let Entry { parsed, bytes, .. } = kept.remove(id)?;
        kept.insert(id, parsed.clone(), bytes);
        Some(parsed)
    }

    /// Parses the schema unless it is kept.
    pub(crate) fn get(&self, catalog: &Catalog, schema: &StoredSchema) -> Parsed {
        let id = schema.id;
        if let Some(parsed) = self.kept(id) {
            return parsed;
        }
        let parsed = catalog.parse(&schema.definition).map(Arc::new).map_err(|error| {
            BrokerError::new(
                ErrorCode::InvalidSchema,
                format!("schema {id} is stored, but cannot be parsed: {error}"),
            )
        });
        let bytes = ENTRY_BYTES + parsed.as_ref().map_or(0, |schema| schema.memory_bytes());
        let mut kept = self.kept.lock();
        kept.remove(id);
        // A schema above the limit stays alone: its caller holds that memory anyway.
        while kept.bytes + bytes > self.bytes_max
            && let Some((_, &oldest)) = kept.by_last_use.first_key_value()
        {
            kept.remove(oldest);
        }
        kept.insert(id, parsed.clone(), bytes);
        parsed
    }
}

impl Kept {
    fn insert(&mut self, id: SchemaId, parsed: Parsed, bytes: usize) {
        self.uses += 1;
        self.bytes += bytes;
        self.by_last_use.insert(self.uses, id);
        self.entries.insert(id, Entry { parsed, bytes, last_use: self.uses });
    }

    fn remove(&mut self, id: SchemaId) -> Option<Entry> {
        let entry = self.entries.remove(&id)?;
        self.by_last_use.remove(&entry.last_use);
        self.bytes -= entry.bytes;
        Some(entry)
    }
}
