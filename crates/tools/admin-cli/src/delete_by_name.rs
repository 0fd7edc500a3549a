//! Deletes topics or groups by name. A failed deletion does not stop the others.

use std::collections::BTreeSet;

use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::output::{escaped, print_json, print_text};
use highwater_client::ClientError;
use serde_json::json;

/// Calls `delete` for each name. Reports each success as a line of text, or as a JSON object with the name in
/// `field`.
///
/// # Errors
/// Returns an error that lists the names that could not be deleted, with their causes.
pub(crate) async fn delete_by_name(
    kind: &'static str,
    field: &str,
    names: Vec<String>,
    format: OutputFormat,
    delete: impl AsyncFn(&str) -> Result<(), ClientError>,
) -> Result<(), CliError> {
    let mut seen = BTreeSet::new();
    let names: Vec<String> = names.into_iter().filter(|name| seen.insert(name.clone())).collect();
    let mut errors = Vec::new();
    for name in &names {
        match (delete(name).await, format) {
            (Err(error), _) if names.len() == 1 => return Err(error.into()),
            (Err(error), _) => errors.push((name.clone(), error)),
            (Ok(()), OutputFormat::Table) => print_text(&format!("deleted {kind} {}\n", escaped(name)))?,
            (Ok(()), OutputFormat::Json) => print_json(&json!({ field: name, "deleted": true }))?,
        }
    }
    if errors.is_empty() { Ok(()) } else { Err(CliError::NotDeleted { kind, total: names.len(), errors }) }
}
