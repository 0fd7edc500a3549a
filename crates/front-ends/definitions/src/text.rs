//! Turns the bytes of a file into JSON, whichever editor or shell has saved it.

use highwater_types::limits::GRPC_REQUEST_BYTES_MAX;
use highwater_types::text_file;
use serde_json::Value;

use crate::problems::Problems;

/// Maximum size of a file in a request. The most queues and bindings that a cluster can have take about 12 MiB.
pub const FILE_BYTES_MAX: usize = GRPC_REQUEST_BYTES_MAX - (1 << 20);
/// Maximum size of a file on disk. PowerShell indents deeply, and writes two bytes for each character.
pub const INDENTED_FILE_BYTES_MAX: usize = 128 << 20;
/// Maximum number of JSON objects and lists. Each takes up to 700 bytes of memory, however short its text is.
const CONTAINERS_MAX: usize = 300_000;
/// Maximum number of their fields and items.
const VALUES_MAX: usize = 1_500_000;

/// Parses JSON in UTF-8, or in UTF-16 with a byte order mark.
///
/// # Errors
/// Returns an error with the line and the column, or one that names a limit.
pub fn parse(bytes: &[u8]) -> Result<Value, Problems> {
    check_size(bytes.len(), INDENTED_FILE_BYTES_MAX)?;
    let text = text_file::decode(bytes).map_err(|error| Problems::of(&error.to_string()))?;
    if text.trim().is_empty() {
        return Err(Problems::of("the text is empty, but must be a JSON object"));
    }
    let count = |signs: &[u8]| text.bytes().filter(|byte| signs.contains(byte)).count();
    if count(b"{[") > CONTAINERS_MAX || count(b",") > VALUES_MAX {
        return Err(Problems::of(&format!(
            "the JSON has more than {CONTAINERS_MAX} objects or {VALUES_MAX} values; split the file"
        )));
    }
    serde_json::from_str(&text).map_err(|error| Problems::of(&format!("this is not valid JSON: {error}")))
}

/// Returns a file in its shortest form, for a request.
///
/// # Errors
/// Returns the errors of [`parse`], or one if even that form is too large.
pub fn compact(bytes: &[u8]) -> Result<String, Problems> {
    let text = parse(bytes)?.to_string();
    check_size(text.len(), FILE_BYTES_MAX).map(|()| text)
}

fn check_size(bytes: usize, max: usize) -> Result<(), Problems> {
    match bytes <= max {
        true => Ok(()),
        false => Err(Problems::of(&format!("the file has more than {} MiB; split it", max >> 20))),
    }
}
