//! Protobuf, through the crate's public interface.

mod canonical_text;
mod compatibility;
mod generated;
mod limits;
mod message_indexes;
mod records;

use base64::prelude::{BASE64_STANDARD, Engine};
use highwater_schemas::{Format, Frame, Import, Reading, Schema, SchemaId};
use prost::Message;
use prost_types::FileDescriptorProto;

/// The id 1, and the index of the first message.
const PREFIX: [u8; 6] = [0, 0, 0, 0, 1, 0];

#[track_caller]
fn with_imports(text: &str, imports: &[(&str, &str)]) -> Schema {
    let imports: Vec<_> = imports.iter().map(|&(name, text)| Import { name, text }).collect();
    Schema::parse(Format::Protobuf, text, &imports).unwrap_or_else(|error| panic!("{error}\n{text:.2000}"))
}

#[track_caller]
fn parse(text: &str) -> Schema {
    with_imports(text, &[])
}

#[track_caller]
fn proto3(declarations: &str) -> Schema {
    parse(&format!("syntax = 'proto3'; {declarations}"))
}

#[track_caller]
fn refusal(text: &str) -> String {
    Schema::parse(Format::Protobuf, text, &[]).expect_err("the schema is refused").to_string()
}

fn descriptor(schema: &Schema) -> FileDescriptorProto {
    let bytes = BASE64_STANDARD.decode(schema.serialized().expect("it is Protobuf")).expect("base64");
    FileDescriptorProto::decode(bytes.as_slice()).expect("a descriptor")
}

fn base64(file: &FileDescriptorProto) -> String {
    BASE64_STANDARD.encode(file.encode_to_vec())
}

fn frame(record: &[u8]) -> Frame<'_> {
    Frame::parse(record, None).expect("it has a prefix")
}

fn validate(schema: &Schema, payload: &[u8]) -> Result<(), String> {
    schema.validate(&frame(&[&PREFIX, payload].concat())).map_err(|error| error.to_string())
}

fn decode(schema: &Schema, payload: &[u8]) -> Result<String, String> {
    schema.decode(&frame(&[&PREFIX, payload].concat()), Reading::default()).map_err(|error| error.to_string())
}

/// Returns the payload.
fn encode(schema: &Schema, json: &str) -> Result<Vec<u8>, String> {
    let record = schema.encode(SchemaId(1), json, None).map_err(|error| error.to_string())?;
    Ok(record.strip_prefix(&PREFIX).expect("the first message").to_vec())
}

/// Returns a length-delimited field.
fn delimited(number: u32, value: &[u8]) -> Vec<u8> {
    let mut field = Vec::new();
    prost::encoding::bytes::encode(number, &value.to_vec(), &mut field);
    field
}
