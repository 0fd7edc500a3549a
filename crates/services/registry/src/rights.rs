//! Decides who may read a schema or a version: whoever may read one of its subjects, or a schema that refers to it. A
//! consumer needs the references to decode its records.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_broker::BrokerError;
use highwater_gateway::access::Rights;
use highwater_gateway::to;
use highwater_schemas::{SchemaId, SchemaRef};
use highwater_types::ErrorCode;

use crate::catalog::Catalog;
use crate::definition::StoredSchema;
use crate::subject::{Subject, VersionChoice};

pub(crate) fn may_read(rights: &Rights, subject: &Subject) -> bool {
    rights.may(to::ReadSchemas, subject.as_str())
}

/// Logs no denial.
pub(crate) fn readable_schema<'a>(
    rights: &Rights,
    catalog: &'a Catalog,
    name: SchemaRef,
) -> Option<&'a Arc<StoredSchema>> {
    catalog.schemas_named(name).find(|schema| may_read_any(rights, catalog, vec![schema.id]))
}

/// A denial does not name the schema's subjects.
pub(crate) fn require_schema<'a>(
    rights: &Rights,
    catalog: &'a Catalog,
    name: SchemaRef,
) -> Result<&'a Arc<StoredSchema>, BrokerError> {
    if let Some(schema) = readable_schema(rights, catalog, name) {
        return Ok(schema);
    }
    let version = catalog.schemas_named(name).find_map(|schema| catalog.uses(schema.id).next());
    let version = version.ok_or_else(|| {
        BrokerError::new(ErrorCode::UnknownSchema, format!("the registry has no schema {name}"))
    })?;
    rights.require_hidden(
        to::ReadSchemas,
        version.key.subject.as_str(),
        &format_args!("any subject of schema {name}"),
    )?;
    Ok(&version.schema)
}

pub(crate) fn require_version(
    rights: &Rights,
    catalog: &Catalog,
    subject: &Subject,
    choice: VersionChoice,
) -> Result<(), BrokerError> {
    if !may_read(rights, subject)
        && let VersionChoice::Number(number) = choice
        && may_read_any(rights, catalog, catalog.referrers(&subject.version(number)).collect())
    {
        return Ok(());
    }
    rights.require(to::ReadSchemas, subject.as_str())
}

fn may_read_any(rights: &Rights, catalog: &Catalog, mut open: Vec<SchemaId>) -> bool {
    let mut seen = BTreeSet::new();
    while let Some(id) = open.pop() {
        for version in catalog.uses(id) {
            if may_read(rights, &version.key.subject) {
                return true;
            }
            open.extend(catalog.referrers(&version.key).filter(|referrer| seen.insert(*referrer)));
        }
    }
    false
}
