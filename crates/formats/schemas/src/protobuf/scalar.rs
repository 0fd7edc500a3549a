//! Converts one number, bool, string or byte string between its bytes and JSON. The bytes have no tag and no length.

use base64::Engine;
use base64::display::Base64Display;
use prost::encoding::encode_varint;
use prost_types::field_descriptor_proto::Type;
use serde::Serialize;

use super::file::BASE64;
use super::json::{Json, JsonWriter};
use super::validate::utf8;
use super::wire::{Reader, from_zigzag, to_zigzag};
use crate::error::RecordError;

/// Writes a valid value as JSON. No bytes mean the default value.
pub(super) fn to_json(scalar: Type, bytes: &[u8], out: &mut JsonWriter) -> Result<(), RecordError> {
    let fixed = || bytes.iter().rev().fold(0, |bits, &byte| bits << 8 | u64::from(byte));
    match scalar {
        Type::Bool => out.raw(varint(bytes) != 0),
        Type::Int32 | Type::Enum => out.raw(varint(bytes) as i32),
        Type::Int64 => out.raw(varint(bytes) as i64),
        Type::Uint32 => out.raw(varint(bytes) as u32),
        Type::Uint64 => out.raw(varint(bytes)),
        Type::Sint32 => out.raw(from_zigzag(u64::from(varint(bytes) as u32))),
        Type::Sint64 => out.raw(from_zigzag(varint(bytes))),
        Type::Fixed32 | Type::Fixed64 => out.raw(fixed()),
        Type::Sfixed32 => out.raw(fixed() as i32),
        Type::Sfixed64 => out.raw(fixed() as i64),
        Type::Float => float_to_json(f32::from_bits(fixed() as u32), out),
        Type::Double => float_to_json(f64::from_bits(fixed()), out),
        Type::String => out.value(utf8(bytes)?),
        Type::Bytes | Type::Message | Type::Group => {
            out.raw(format_args!("\"{}\"", Base64Display::new(bytes, &BASE64)))
        }
    }
}

pub(super) fn from_json(scalar: Type, json: Json<'_>, out: &mut Vec<u8>) -> Result<(), RecordError> {
    match scalar {
        Type::Bool => {
            out.push(json.unquoted().parse::<bool>().map_err(|_| json.is_not("true or false"))?.into())
        }
        Type::Int32 | Type::Enum => encode_varint(integer(json, i32::MIN, i32::MAX)? as u64, out),
        Type::Int64 => encode_varint(integer(json, i64::MIN, i64::MAX)? as u64, out),
        Type::Uint32 => encode_varint(integer(json, 0, u32::MAX)?.into(), out),
        Type::Uint64 => encode_varint(integer(json, 0, u64::MAX)?, out),
        Type::Sint32 => encode_varint(to_zigzag(integer(json, i32::MIN, i32::MAX)?.into()), out),
        Type::Sint64 => encode_varint(to_zigzag(integer(json, i64::MIN, i64::MAX)?), out),
        Type::Fixed32 => out.extend(integer(json, 0, u32::MAX)?.to_le_bytes()),
        Type::Fixed64 => out.extend(integer(json, 0, u64::MAX)?.to_le_bytes()),
        Type::Sfixed32 => out.extend(integer(json, i32::MIN, i32::MAX)?.to_le_bytes()),
        Type::Sfixed64 => out.extend(integer(json, i64::MIN, i64::MAX)?.to_le_bytes()),
        Type::Float => out.extend(float::<f32>(json, "a number that fits a float")?.to_le_bytes()),
        Type::Double => out.extend(float::<f64>(json, "a number that fits a double")?.to_le_bytes()),
        Type::String => out.extend_from_slice(json.string()?.as_bytes()),
        Type::Bytes | Type::Message | Type::Group => {
            let mut text = json.string()?.into_bytes();
            // Protobuf's JSON also allows the alphabet for URLs.
            for byte in &mut text {
                *byte = match *byte {
                    b'-' => b'+',
                    b'_' => b'/',
                    other => other,
                };
            }
            BASE64.decode_vec(text, out).map_err(|_| json.is_not("base64"))?;
        }
    }
    Ok(())
}

/// Returns the value of a valid varint, or 0 for no bytes.
pub(super) fn varint(bytes: &[u8]) -> u64 {
    Reader(bytes).varint().unwrap_or(0)
}

fn integer<T: TryFrom<i128> + std::fmt::Display>(json: Json<'_>, min: T, max: T) -> Result<T, RecordError> {
    let number = whole_number(json.unquoted()).and_then(|number| T::try_from(number).ok());
    number.ok_or_else(|| json.is_not(&format!("an integer from {min} to {max}")))
}

/// Reads `1500`, `1500.0` or `1.5e3`, without rounding.
fn whole_number(text: &str) -> Option<i128> {
    if let Ok(number) = text.parse() {
        return Some(number);
    }
    let (digits, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let fraction = fraction.trim_end_matches('0');
    let zeros = exponent.parse::<u32>().ok()?.checked_sub(u32::try_from(fraction.len()).ok()?)?;
    format!("{whole}{fraction}").parse::<i128>().ok()?.checked_mul(10_i128.checked_pow(zeros)?)
}

fn float<T: std::str::FromStr + Into<f64> + Copy>(json: Json<'_>, expected: &str) -> Result<T, RecordError> {
    let is_special = matches!(json.unquoted(), "NaN" | "Infinity" | "-Infinity");
    let number = json.unquoted().parse::<T>().ok().filter(|&number| is_special || number.into().is_finite());
    number.ok_or_else(|| json.is_not(expected))
}

fn float_to_json(number: impl Into<f64> + Serialize + Copy, out: &mut JsonWriter) -> Result<(), RecordError> {
    match number.into() {
        f64::INFINITY => out.value("Infinity"),
        f64::NEG_INFINITY => out.value("-Infinity"),
        wide if wide.is_nan() => out.value("NaN"),
        _ => out.value(number),
    }
}
