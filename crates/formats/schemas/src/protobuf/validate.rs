//! Checks a payload in one pass. Only an error allocates.
//!
//! Unlike a consumer, a topic's check refuses unknown fields: a record names the schema that wrote it, and almost any
//! message would fit almost any schema otherwise.

use prost::encoding::WireType;
use prost_types::field_descriptor_proto::Type;

use super::types::{Field, Kind, Label, Message, REQUIRED_FIELDS_MAX, Types};
use super::wire::{Reader, WireError, deeper};
use super::{below, misfit};
use crate::error::RecordError;

/// What becomes of a field that the schema lacks, and of a value that an enum of proto2 lacks.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum UnknownFields {
    Refused,
    Skipped,
}

#[derive(Clone, Copy)]
struct Rules<'t> {
    types: &'t Types,
    unknown: UnknownFields,
}

pub(super) fn validate(
    types: &Types,
    message: &Message,
    payload: &[u8],
    unknown: UnknownFields,
) -> Result<(), RecordError> {
    fields(Rules { types, unknown }, message, &mut Reader(payload), None, 1)
}

/// Reads fields up to the end of the group with this number, or else up to the end of the data.
fn fields(
    rules: Rules<'_>,
    message: &Message,
    reader: &mut Reader<'_>,
    group: Option<u32>,
    depth: usize,
) -> Result<(), RecordError> {
    let start = *reader;
    let mut required_seen = [0_u64; REQUIRED_FIELDS_MAX / 64];
    while group.is_some() || !reader.is_empty() {
        let before = *reader;
        let (number, wire_type) = reader.tag()?;
        if wire_type == WireType::EndGroup {
            if group == Some(number) {
                break;
            }
            return Err(WireError::StrayGroupEnd.into());
        }
        let Some(field) = message.field(number) else {
            if rules.unknown == UnknownFields::Refused {
                return Err(misfit(format!("{} has no field with the number {number}", message.name)));
            }
            reader.value(wire_type)?;
            continue;
        };
        tagged(rules, field, wire_type, reader, depth)
            .map_err(|error| below(&step(field, start.until(before)), error))?;
        if field.label == Label::Required
            && let Ok(bit) = message.required.binary_search(&number)
        {
            required_seen[bit / 64] |= 1 << (bit % 64);
        }
    }
    let missing = (0..message.required.len()).find(|bit| required_seen[bit / 64] & (1 << (bit % 64)) == 0);
    missing.and_then(|bit| message.field(message.required[bit])).map_or(Ok(()), |field| Err(required(field)))
}

/// Reads all that follows one tag.
fn tagged(
    rules: Rules<'_>,
    field: &Field,
    wire_type: WireType,
    reader: &mut Reader<'_>,
    depth: usize,
) -> Result<(), RecordError> {
    if wire_type == field.wire_type {
        return value(rules, field, reader, depth);
    }
    if wire_type != WireType::LengthDelimited || !field.is_repeated() || !field.is_number() {
        let (name, expected, found) =
            (rules.types.type_name(field), describe(field.wire_type), describe(wire_type));
        return Err(misfit(format!("{name} has the wire type {expected}, but the record has {found}")));
    }
    let mut packed = Reader(reader.value(wire_type)?);
    while !packed.is_empty() {
        value(rules, field, &mut packed, depth)?;
    }
    Ok(())
}

fn value(rules: Rules<'_>, field: &Field, reader: &mut Reader<'_>, depth: usize) -> Result<(), RecordError> {
    let Rules { types, unknown } = rules;
    match field.kind {
        Kind::Message(id) if field.wire_type == WireType::StartGroup => {
            fields(rules, &types[id], reader, Some(field.number), deeper(depth)?)
        }
        Kind::Message(id) => {
            fields(rules, &types[id], &mut Reader(reader.value(field.wire_type)?), None, deeper(depth)?)
        }
        Kind::Enum(id) => match reader.varint()? as i32 {
            number if types[id].allows(number) || unknown == UnknownFields::Skipped => Ok(()),
            number => Err(misfit(format!("{} has no value {number}", types[id].name))),
        },
        Kind::Scalar(Type::String) => utf8(reader.value(field.wire_type)?).map(drop),
        Kind::Scalar(_) => Ok(reader.value(field.wire_type).map(drop)?),
    }
}

pub(super) fn utf8(bytes: &[u8]) -> Result<&str, RecordError> {
    str::from_utf8(bytes)
        .map_err(|error| misfit(format!("the string is not UTF-8 at byte {}", error.valid_up_to())))
}

pub(super) fn required(field: &Field) -> RecordError {
    below(&format!(".{}", field.name), misfit("this required field is missing"))
}

/// Returns a field's part of a path. `earlier` has the fields that precede it in its message.
fn step(field: &Field, earlier: &[u8]) -> String {
    if !field.is_repeated() || field.is_number() {
        return format!(".{}", field.name);
    }
    let mut reader = Reader(earlier);
    let index =
        std::iter::from_fn(|| reader.field().ok()?).filter(|&(number, _)| number == field.number).count();
    format!(".{}[{index}]", field.name)
}

fn describe(wire_type: WireType) -> &'static str {
    match wire_type {
        WireType::Varint => "varint",
        WireType::ThirtyTwoBit => "32-bit",
        WireType::SixtyFourBit => "64-bit",
        WireType::LengthDelimited => "length-delimited",
        WireType::StartGroup | WireType::EndGroup => "group",
    }
}
