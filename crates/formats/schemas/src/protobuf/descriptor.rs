//! Checks and edits an encoded `FileDescriptorProto`.
//!
//! Decoding comes too late for a check, because two bytes can become a struct of 300. It also drops custom options.

use prost::Message;
use prost_reflect::{Kind, MessageDescriptor, ReflectMessage};
use prost_types::FileDescriptorProto;

use super::declarations::{DECLARATIONS_MAX, NESTING_MAX, TOO_DEEP, TOO_MANY_DECLARATIONS};
use super::invalid;
use super::wire::{Reader, WireError};
use crate::error::SchemaError;

/// Size of one declaration's options. The linker needs up to 400 times as much to decode them.
const OPTIONS_BYTES_MAX: usize = 64 << 10;

/// The numbers of `name`, `dependency`, `public_dependency`, `weak_dependency` and `syntax`.
const HEADER: [u32; 5] = [1, 3, 10, 11, 12];
const SOURCE_CODE_INFO: u32 = 9;
pub(super) const UNINTERPRETED_OPTION: u32 = 999;

/// Returns a descriptor without source positions, if it is safe to decode.
pub(super) fn prepare(encoded: &[u8]) -> Result<Vec<u8>, SchemaError> {
    let encoded = without(encoded, &[SOURCE_CODE_INFO])?;
    check(&FileDescriptorProto::default().descriptor(), &encoded, 0, &mut 0)?;
    Ok(encoded)
}

/// Replaces the name, the imports and the syntax of a descriptor. `header` must have nothing else.
pub(super) fn with_header(encoded: &[u8], header: &FileDescriptorProto) -> Result<Vec<u8>, SchemaError> {
    Ok([header.encode_to_vec(), without(encoded, &HEADER)?].concat())
}

pub(super) fn malformed(reason: impl ToString) -> SchemaError {
    invalid(
        "the text",
        &format!("it is neither a .proto file nor a descriptor in base64: {}", reason.to_string()),
    )
}

fn without(encoded: &[u8], numbers: &[u32]) -> Result<Vec<u8>, SchemaError> {
    let (mut reader, mut kept) = (Reader(encoded), Vec::new());
    loop {
        let start = reader;
        match reader.field().map_err(malformed)? {
            None => return Ok(kept),
            Some((number, _)) if numbers.contains(&number) => {}
            Some(_) => kept.extend_from_slice(start.until(reader)),
        }
    }
}

fn check(
    message: &MessageDescriptor,
    encoded: &[u8],
    depth: usize,
    declarations: &mut usize,
) -> Result<(), SchemaError> {
    if depth > NESTING_MAX {
        return Err(TOO_DEEP);
    }
    let (mut reader, mut options_bytes) = (Reader(encoded), 0);
    while let Some((number, value)) = reader.field().map_err(malformed)? {
        let Some(field) = message.get_field(number) else { continue };
        *declarations += usize::from(field.is_list());
        if *declarations > DECLARATIONS_MAX {
            return Err(TOO_MANY_DECLARATIONS);
        }
        if field.name() == "options" {
            options_bytes += value.len();
            if options_bytes > OPTIONS_BYTES_MAX {
                return Err(SchemaError::TooLarge {
                    what: "bytes of options in one place",
                    max: OPTIONS_BYTES_MAX,
                });
            }
            if has_uninterpreted(value).map_err(malformed)? {
                return Err(invalid(
                    "the descriptor",
                    "it has uninterpreted options: send the .proto file instead",
                ));
            }
        } else if let Kind::Message(inner) = field.kind() {
            check(&inner, value, depth + 1, declarations)?;
        }
    }
    Ok(())
}

/// An uninterpreted option is text, which the linker would parse without a limit on its depth.
fn has_uninterpreted(options: &[u8]) -> Result<bool, WireError> {
    let mut reader = Reader(options);
    while let Some((number, _)) = reader.field()? {
        if number == UNINTERPRETED_OPTION {
            return Ok(true);
        }
    }
    Ok(false)
}
