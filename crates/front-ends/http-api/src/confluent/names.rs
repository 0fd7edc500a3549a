//! Takes the default context out of paths and subjects. Clients may spell it out, and there is no other one.

use highwater_types::ErrorCode;
use percent_encoding::percent_decode_str;

use crate::failure::Failure;

pub(super) const DEFAULT_CONTEXT: &str = ".";
const IN_DEFAULT_CONTEXT: &str = ":.:";
const IN_ALL_CONTEXTS: &str = ":*:";

/// Also removes the outer slashes, which double if a client's configured URL ends with one.
pub(super) fn relative_path(path: &str) -> &str {
    let path = path.trim_matches('/');
    let is_default = |context| {
        matches!(&*percent_decode_str(context).decode_utf8_lossy(), DEFAULT_CONTEXT | IN_DEFAULT_CONTEXT)
    };
    match path.strip_prefix("contexts/").and_then(|rest| rest.split_once('/')) {
        Some((context, rest)) if is_default(context) => rest,
        _ => path,
    }
}

pub(super) fn subject(qualified: &str) -> Result<String, Failure> {
    let name = qualified.strip_prefix(IN_DEFAULT_CONTEXT).unwrap_or(qualified);
    if name.starts_with(":.") {
        let message = format!("'{qualified}' names a context, but only the default one exists: leave it out");
        return Err(Failure::new(ErrorCode::InvalidSubject, message));
    }
    Ok(name.to_owned())
}

/// For a parameter that narrows a search, where a wildcard can stand for the context.
pub(super) fn subject_filter(qualified: &str) -> Result<String, Failure> {
    subject(qualified.strip_prefix(IN_ALL_CONTEXTS).unwrap_or(qualified))
}
