//! Calls with bare payloads, and with errors as text.

use highwater_schemas::{Format, Frame, Reading, Schema, SchemaId};

const PREFIX: [u8; 5] = [0, 0, 0, 0, 1];

pub(crate) fn parse(format: Format, text: impl ToString) -> Result<Schema, String> {
    Schema::parse(format, &text.to_string(), &[]).map_err(|error| error.to_string())
}

pub(crate) fn frame(payload: &[u8]) -> Frame<'_> {
    Frame::parse(payload, Some(&PREFIX)).unwrap()
}

pub(crate) fn validate(schema: &Schema, payload: impl AsRef<[u8]>) -> Result<(), String> {
    schema.validate(&frame(payload.as_ref())).map_err(|error| error.to_string())
}

pub(crate) fn decode(schema: &Schema, payload: impl AsRef<[u8]>) -> Result<String, String> {
    schema.decode(&frame(payload.as_ref()), Reading::default()).map_err(|error| error.to_string())
}

pub(crate) fn encode(schema: &Schema, json: &str) -> Result<Vec<u8>, String> {
    let framed = schema.encode(SchemaId(1), json, None).map_err(|error| error.to_string())?;
    Ok(framed.strip_prefix(&PREFIX).unwrap().to_vec())
}

pub(crate) fn reads(reader: &Schema, writer: &Schema) -> Result<(), String> {
    let found: Vec<_> = reader.incompatibilities_with(writer).iter().map(ToString::to_string).collect();
    if found.is_empty() { Ok(()) } else { Err(found.join("; ")) }
}

#[track_caller]
pub(crate) fn assert_refused<T>(outcome: Result<T, String>, reason: &str) {
    let Err(error) = outcome else { panic!("expected an error with '{reason}'") };
    assert!(error.contains(reason), "{error}");
}
