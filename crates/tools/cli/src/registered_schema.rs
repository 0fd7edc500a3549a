//! Fetches a schema from the cluster's registry, and parses it.

use highwater_client::{Admin, v1};
use highwater_schemas::{Format, Import, Schema, SchemaId, SchemaRef};

use crate::error::CliError;

/// A parsed schema of the registry.
#[derive(Debug)]
pub struct RegisteredSchema {
    /// What records name it by.
    pub id: SchemaId,
    /// Includes all that it refers to.
    pub schema: Schema,
}

impl RegisteredSchema {
    /// Makes one call. Cancel-safe.
    ///
    /// # Errors
    /// Returns [`CliError::UnusableSchema`] for an imported schema that cannot be parsed.
    pub async fn fetch(admin: &Admin, name: SchemaRef) -> Result<Self, CliError> {
        let mut request = v1::GetSchemaRequest { include_imports: true, ..Default::default() };
        match name {
            SchemaRef::Id(id) => request.id = id.0,
            SchemaRef::Guid(guid) => request.guid = guid.to_string(),
        }
        let found = admin.get_schema(&request).await?;
        Self::parse(SchemaId(found.id), &found.definition.unwrap_or_default(), &found.imports)
    }

    fn parse(
        id: SchemaId,
        definition: &v1::SchemaDefinition,
        imports: &[v1::SchemaImport],
    ) -> Result<Self, CliError> {
        let unusable = |reason| CliError::UnusableSchema { id, reason };
        let format = Format::from_name(&definition.format)
            .ok_or_else(|| unusable(format!("this program does not know the format {}", definition.format)))?;
        let imports: Vec<_> =
            imports.iter().map(|import| Import { name: &import.name, text: &import.text }).collect();
        let schema =
            Schema::parse(format, &definition.text, &imports).map_err(|error| unusable(error.to_string()))?;
        Ok(Self { id, schema })
    }
}
