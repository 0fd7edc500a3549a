//! Exports and imports definitions.

use highwater_definitions::ImportOptions;
use serde_json::json;

use crate::call::Call;
use crate::reply::{Outcome, Reply};

/// RFC 2046 allows 70 characters after the two hyphens.
const BOUNDARY_BYTES_MAX: usize = 72;

pub(crate) async fn export(call: &Call) -> Outcome {
    let export = call.management.export(call.host_name().as_ref()).await?;
    log_notes("export", &export.notes);
    Ok(Reply::json(&export.definitions))
}

pub(crate) async fn import(call: &Call) -> Outcome {
    let [is_dry_run, skips_unsupported, skips_dangling_bindings] =
        ["dry_run", "skip_unsupported", "skip_dangling_bindings"]
            .map(|name| call.query.get(name).is_some_and(|value| value != "false"));
    let options =
        ImportOptions { host: call.host_name(), is_dry_run, skips_unsupported, skips_dangling_bindings };
    let body = &call.request.body()[..];
    let report = call.management.import(file_in_form(body).unwrap_or(body), &options).await?;
    if !report.problems.is_empty() {
        return Err(report.problems.into());
    }
    if is_dry_run || skips_unsupported || skips_dangling_bindings {
        return Ok(Reply::json(
            &json!({ "changes": report.changes(), "notes": report.notes, "skipped": report.skipped }),
        ));
    }
    log_notes("import", &report.notes);
    Ok(Reply::done())
}

/// RabbitMQ's responses have no place for them.
fn log_notes(action: &str, notes: &[String]) {
    if !notes.is_empty() {
        tracing::info!(?notes, "notes on an {action} of definitions");
    }
}

/// Returns the field `file`, if the body is a form as `curl -F` sends it. No JSON starts with two hyphens.
pub(crate) fn file_in_form(body: &[u8]) -> Option<&[u8]> {
    if !body.starts_with(b"--") {
        return None;
    }
    let (boundary, parts) =
        split_once(body, b"\r\n").filter(|(boundary, _)| boundary.len() <= BOUNDARY_BYTES_MAX)?;
    let (_, part) = split_once(parts, b" name=\"file\"")?;
    let (_, content) = split_once(part, b"\r\n\r\n")?;
    Some(split_once(content, &[b"\r\n", boundary].concat())?.0)
}

fn split_once<'a>(bytes: &'a [u8], separator: &[u8]) -> Option<(&'a [u8], &'a [u8])> {
    let start = bytes.windows(separator.len()).position(|window| window == separator)?;
    Some((&bytes[..start], &bytes[start + separator.len()..]))
}
