//! Carbon copies: further routing keys of a message, in its headers `CC` and `BCC`. Each exchange uses all
//! keys, but each queue gets the message only once. Consumers see `CC`, but not `BCC`.

use highwater_amqp_wire::{Properties, Table, Value};

/// A header with routing keys is not an array.
#[derive(Debug, thiserror::Error)]
#[error("the header '{0}' must be an array of routing keys")]
pub struct InvalidCopyKeys(&'static str);

const CC: &str = "CC";
const BCC: &str = "BCC";

/// Returns the routing keys in both headers. Removes `BCC` from the message.
///
/// # Errors
/// Returns an error if one of the headers is not an array.
pub fn take_copy_keys(properties: &mut Properties) -> Result<Vec<String>, InvalidCopyKeys> {
    let Some(headers) = &properties.headers else { return Ok(Vec::new()) };
    let mut keys = keys_in(headers, CC)?;
    if headers.get(BCC).is_some() {
        keys.extend(keys_in(headers, BCC)?);
        let visible: Table = headers.fields().filter(|(name, _)| *name != BCC.as_bytes()).collect();
        properties.headers = Some(visible);
    }
    Ok(keys)
}

/// Returns the routing keys in the header `CC`.
pub(crate) fn visible_copy_keys(headers: &Table) -> Vec<String> {
    // The header was checked when the message was published. Messages of other clients need not have a valid one.
    keys_in(headers, CC).unwrap_or_default()
}

fn keys_in(headers: &Table, name: &'static str) -> Result<Vec<String>, InvalidCopyKeys> {
    match headers.get(name) {
        None => Ok(Vec::new()),
        Some(Value::Array(keys)) => Ok(keys.filter_map(|key| key.as_str().map(str::to_owned)).collect()),
        Some(_) => Err(InvalidCopyKeys(name)),
    }
}
