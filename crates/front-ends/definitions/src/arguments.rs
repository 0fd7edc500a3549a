//! Converts between JSON and the values of arguments and headers.

use highwater_amqp_wire::{self as wire, Array, Table};
use highwater_routing::{Argument, Arguments};
use highwater_types::Gather as _;
use serde_json::{Map, Value};

/// AMQP's clients decode about this many levels of tables.
const NESTING_MAX: usize = 32;

/// Returns arguments as a JSON object.
pub fn arguments_json(arguments: &Arguments) -> Value {
    let json = |argument: &Argument| match argument {
        Argument::Void => Value::Null,
        Argument::Boolean(value) => (*value).into(),
        Argument::Integer(number) => (*number).into(),
        Argument::Float(bits) => f64::from_bits(*bits).into(),
        Argument::Bytes(bytes) => String::from_utf8_lossy(bytes).into(),
        Argument::Timestamp(seconds) => (*seconds).into(),
        Argument::Encoded(bytes) => {
            Table::decode(bytes.clone().into()).unwrap_or_default().get("").map_or(Value::Null, value_json)
        }
    };
    arguments.iter().map(|(name, argument)| (name.as_str(), json(argument))).collect()
}

/// Returns a table as a JSON object.
pub fn table_json(table: &Table) -> Value {
    value_json(wire::Value::Table(table.fields()))
}

/// Encodes a JSON object as a table.
///
/// # Errors
/// Returns the reason if AMQP cannot express a name or a value.
pub fn table_of_json(fields: &Map<String, Value>) -> Result<Table, String> {
    table(fields, 0)
}

pub(crate) fn arguments_of_json(fields: &Map<String, Value>) -> Result<Arguments, String> {
    let argument = |value: wire::Value<'_>| match value {
        wire::Value::Void => Argument::Void,
        wire::Value::Bool(value) => Argument::Boolean(value),
        wire::Value::I64(number) => Argument::Integer(number),
        wire::Value::F64(number) => Argument::Float(number.to_bits()),
        wire::Value::LongString(bytes) => Argument::Bytes(bytes.to_vec()),
        nested => Argument::Encoded(alone(nested).encoded().to_vec()),
    };
    Ok(fields.keys().cloned().zip(table_of_json(fields)?.fields().map(|(_, value)| argument(value))).gather())
}

fn value_json(value: wire::Value<'_>) -> Value {
    match value {
        wire::Value::Bool(value) => value.into(),
        wire::Value::F32(number) => number.into(),
        wire::Value::F64(number) => number.into(),
        wire::Value::Decimal { scale, digits } => (f64::from(digits) / 10_f64.powi(scale.into())).into(),
        wire::Value::LongString(bytes) | wire::Value::ByteString(bytes) => {
            String::from_utf8_lossy(bytes).into()
        }
        wire::Value::Timestamp(seconds) => seconds.into(),
        wire::Value::Array(items) => items.map(value_json).collect(),
        wire::Value::Table(fields) => {
            fields.map(|(name, value)| (String::from_utf8_lossy(name), value_json(value))).collect()
        }
        integer_or_void => integer_or_void.as_integer().into(),
    }
}

fn table(fields: &Map<String, Value>, depth: usize) -> Result<Table, String> {
    if fields.keys().any(|name| name.len() > usize::from(u8::MAX)) {
        return Err(format!("a name has more than {} bytes", u8::MAX));
    }
    let values = encode_all(&mut fields.values(), depth)?;
    Ok(fields.keys().zip(values.items()).collect())
}

fn encode_all(values: &mut dyn Iterator<Item = &Value>, depth: usize) -> Result<Array, String> {
    if depth > NESTING_MAX {
        return Err(format!("the values are nested more than {NESTING_MAX} levels deep"));
    }
    let mut encoded = Vec::new();
    for value in values {
        encoded.push(match value {
            Value::Null => alone(wire::Value::Void),
            Value::Bool(value) => alone(wire::Value::Bool(*value)),
            Value::Number(number) => match (number.as_i64(), number.as_f64()) {
                (Some(integer), _) => alone(wire::Value::I64(integer)),
                (None, Some(float)) if number.is_f64() => alone(wire::Value::F64(float)),
                _ => return Err(format!("{number} is too large")),
            },
            Value::String(text) => alone(wire::Value::LongString(text.as_bytes())),
            Value::Array(items) => alone(wire::Value::Array(encode_all(&mut items.iter(), depth + 1)?.items())),
            Value::Object(fields) => alone(wire::Value::Table(table(fields, depth + 1)?.fields())),
        });
    }
    Ok(encoded.iter().filter_map(|table| table.get("")).collect())
}

/// Returns a value in the form of [`Argument::Encoded`]: as a table's only field, without a name.
fn alone(value: wire::Value<'_>) -> Table {
    [("", value)].into_iter().collect()
}
