//! Avro's rules for names and namespaces.

use crate::error::SchemaError;
use crate::json::Json;

/// Length of a name or a namespace. Each use of a short name copies its namespace.
const NAME_BYTES_MAX: usize = 1024;
/// The values of `type` that start a definition.
pub(super) const COMPLEX_TYPES: [&str; 6] = ["record", "error", "enum", "fixed", "array", "map"];

/// Returns the full name that `name` means inside `namespace`.
pub(super) fn qualify(name: &str, namespace: &str) -> String {
    match name.rsplit_once('.') {
        Some(("", short)) => short.to_owned(),
        None if !namespace.is_empty() => format!("{namespace}.{name}"),
        _ => name.to_owned(),
    }
}

/// Returns the namespace and the short name.
pub(super) fn split(full_name: &str) -> (&str, &str) {
    full_name.rsplit_once('.').unwrap_or(("", full_name))
}

/// Returns the full name of a record, an enum or a fixed type that is defined inside the namespace `outer`.
pub(super) fn of_definition(definition: Json<'_>, outer: &str) -> Result<String, SchemaError> {
    let name = definition.required("name")?;
    let namespace = definition.optional("namespace").map(Json::string).transpose()?;
    let full_name = qualify(&name.string()?, namespace.as_deref().unwrap_or(outer));
    // Namespaces may contain anything. Java has long allowed that, and connectors derive them from topics.
    let (namespace, short) = split(&full_name);
    check_length(namespace)?;
    check(short, name)?;
    Ok(full_name)
}

/// Like Java, this allows the letters of all alphabets.
pub(super) fn check(name: &str, place: Json<'_>) -> Result<(), SchemaError> {
    let starts_well = name.starts_with(|first: char| first.is_alphabetic() || first == '_');
    if !starts_well || !name.chars().all(|it| it.is_alphanumeric() || it == '_') {
        return Err(
            place.invalid(format!("{place} is not a name: use letters, digits and _, and no digit first"))
        );
    }
    check_length(name)
}

fn check_length(name: &str) -> Result<(), SchemaError> {
    if name.len() > NAME_BYTES_MAX {
        return Err(SchemaError::TooLarge { what: "bytes in a name", max: NAME_BYTES_MAX });
    }
    Ok(())
}
