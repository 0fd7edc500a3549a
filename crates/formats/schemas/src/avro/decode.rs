//! Reads a payload, either only to check it, or to write it as JSON.
//!
//! The JSON is Avro's own JSON encoding, with two changes for those who read and search it. A decimal is a number. The
//! value of a union stands alone, and is wrapped as `{"branch": value}` only if it could belong to another branch.
//! On request, dates and times are text.

use std::fmt::{Debug, Display, Write};
use std::ops::Range;

use super::binary::Input;
use super::decimal::Decimal;
use super::model::{Model, Record, Type, TypeId, Union};
use super::temporal::Temporal;
use crate::budget::Budget;
use crate::fault::{Fault, Step, descend};
use crate::json::{Kind, push_comma, push_escaped, too_much_json};
use crate::limits::JSON_BYTES_MAX;

/// Values for each byte of the payload. Only nulls and records take no byte of their own.
const VALUES_PER_BYTE: usize = 16;
/// Values that any payload may have. A check skips those without bytes, so only decoding can use them up.
const VALUES_MIN: usize = 100_000;
/// Items of an array. Java's arrays end here, and items without bytes have no other bound.
const ITEMS_MAX: usize = i32::MAX as usize;

/// Allocates nothing unless it fails.
pub(super) fn validate(model: &Model, root: TypeId, payload: &[u8]) -> Result<(), Fault> {
    Decoder::new(model, payload, None).payload(root)
}

pub(super) fn to_json(
    model: &Model,
    root: TypeId,
    payload: &[u8],
    times_as_text: bool,
) -> Result<String, Fault> {
    let mut json = String::new();
    Decoder { times_as_text, ..Decoder::new(model, payload, Some(&mut json)) }.payload(root)?;
    Ok(json)
}

struct Decoder<'a> {
    model: &'a Model,
    input: Input<'a>,
    json: Option<&'a mut String>,
    times_as_text: bool,
    budget: Budget,
}

impl<'a> Decoder<'a> {
    fn new(model: &'a Model, payload: &'a [u8], json: Option<&'a mut String>) -> Self {
        let budget = Budget::new(VALUES_MIN + VALUES_PER_BYTE * payload.len());
        Self { model, input: Input { rest: payload }, json, times_as_text: false, budget }
    }

    fn payload(mut self, root: TypeId) -> Result<(), Fault> {
        // Confluent's serializers write no length if the whole schema is `bytes`.
        if let Type::Bytes(decimal) = self.model[root] {
            return self.bytes(self.input.rest, decimal);
        }
        self.value(root, 0)?;
        match self.input.rest.len() {
            0 => Ok(()),
            1 => Err(Fault::new("1 byte is left after the value")),
            left => Err(Fault::new(format!("{left} bytes are left after the value"))),
        }
    }

    fn value(&mut self, id: TypeId, depth: usize) -> Result<(), Fault> {
        self.budget.spend(1)?;
        match &self.model[id] {
            Type::Null => self.write("null"),
            Type::Boolean => self.input.boolean().and_then(|value| self.write(value)),
            Type::Int(temporal) => self.input.int().and_then(|value| self.integer(value, *temporal)),
            Type::Long(temporal) => self.input.long().and_then(|value| self.integer(value, *temporal)),
            Type::Float => self.input.array().and_then(|bytes| self.float(f32::from_le_bytes(bytes))),
            Type::Double => self.input.array().and_then(|bytes| self.float(f64::from_le_bytes(bytes))),
            Type::Bytes(decimal) => self.input.bytes().and_then(|bytes| self.bytes(bytes, *decimal)),
            Type::Fixed(fixed) => {
                self.input.take(fixed.size).and_then(|bytes| self.bytes(bytes, fixed.decimal))
            }
            Type::String => self.input.string().and_then(|text| self.write_string(text.chars())),
            Type::Enum(enumeration) => {
                let position = self.input.position("symbol", enumeration.symbols.len())?;
                self.write_string(enumeration.symbols[position].chars())
            }
            Type::Array(items) => self.array(*items, descend(depth)?),
            Type::Map(values) => self.map(*values, descend(depth)?),
            Type::Record(record) => self.record(record, descend(depth)?),
            Type::Union(union) => self.union(union, depth),
        }
    }

    fn integer(&mut self, value: i64, temporal: Option<Temporal>) -> Result<(), Fault> {
        match temporal.filter(|_| self.times_as_text).and_then(|temporal| temporal.to_text(value)) {
            Some(text) => self.write_string(text.chars()),
            None => self.write(value),
        }
    }

    fn float(&mut self, value: impl Into<f64> + Debug + Copy) -> Result<(), Fault> {
        match value.into() {
            f64::INFINITY => self.write("\"Infinity\""),
            f64::NEG_INFINITY => self.write("\"-Infinity\""),
            wide if wide.is_nan() => self.write("\"NaN\""),
            // Unlike `Display`, this writes 1e300 with an exponent.
            _ => self.write(format_args!("{value:?}")),
        }
    }

    fn bytes(&mut self, bytes: &[u8], decimal: Option<Decimal>) -> Result<(), Fault> {
        match decimal {
            Some(decimal) => self.write(decimal.read(bytes)?),
            None => self.write_string(bytes.iter().copied().map(char::from)),
        }
    }

    fn array(&mut self, items: TypeId, depth: usize) -> Result<(), Fault> {
        let skips_items = self.json.is_none() && self.model[items].takes_no_bytes();
        self.write('[')?;
        self.blocks(|decoder, indexes| {
            if skips_items {
                return Ok(());
            }
            for index in indexes {
                decoder.write_comma();
                decoder.value(items, depth).map_err(|fault| fault.within(Step::Item(index)))?;
            }
            Ok(())
        })?;
        self.write(']')
    }

    fn map(&mut self, values: TypeId, depth: usize) -> Result<(), Fault> {
        self.write('{')?;
        self.blocks(|decoder, indexes| {
            for _ in indexes {
                let key = decoder.input.string()?;
                decoder.member(key, values, depth)?;
            }
            Ok(())
        })?;
        self.write('}')
    }

    fn blocks(&mut self, read: impl Fn(&mut Self, Range<usize>) -> Result<(), Fault>) -> Result<(), Fault> {
        let mut count = 0;
        while let Some(block) = self.input.block()? {
            if block.count > ITEMS_MAX - count {
                return Err(Fault::limit(format!("the value claims more than {ITEMS_MAX} items")));
            }
            let before = self.input.rest.len();
            read(self, count..count + block.count)?;
            count += block.count;
            let size = before - self.input.rest.len();
            if let Some(claimed) = block.size.filter(|&claimed| claimed != size) {
                return Err(Fault::new(format!("a block of items claims {claimed} bytes, and has {size}")));
            }
        }
        Ok(())
    }

    fn record(&mut self, record: &Record, depth: usize) -> Result<(), Fault> {
        if let (None, Some(stored)) = (&self.json, &record.stored) {
            return stored
                .iter()
                .try_for_each(|&it| self.member(&record.names[it], record.fields[it].type_id, depth));
        }
        self.write('{')?;
        for (name, field) in record.names.iter().zip(&record.fields) {
            self.member(name, field.type_id, depth)?;
        }
        self.write('}')
    }

    fn union(&mut self, union: &Union, depth: usize) -> Result<(), Fault> {
        let position = self.input.position("branch", union.branches.len())?;
        let branch = union.branches[position];
        if !self.is_ambiguous(union, &self.model[branch])? {
            return self.value(branch, depth);
        }
        self.write('{')?;
        self.member(&union.names[position], branch, descend(depth)?)?;
        self.write('}')
    }

    /// Returns whether the next value would look like that of another branch, or like a wrapper.
    fn is_ambiguous(&self, union: &Union, branch: &Type) -> Result<bool, Fault> {
        let mut ahead = self.input;
        let has_strings = union.kinds[Kind::String as usize] > 0;
        Ok(match branch {
            _ if union.kinds[branch.kind() as usize] > 1 => true,
            Type::Int(Some(_)) | Type::Long(Some(_)) => has_strings && self.times_as_text,
            Type::Float if has_strings => !f32::from_le_bytes(ahead.array()?).is_finite(),
            Type::Double if has_strings => !f64::from_le_bytes(ahead.array()?).is_finite(),
            Type::Record(record) => record.names.len() == 1 && union.names.contains(&record.names[0]),
            Type::Map(_) if ahead.block()?.is_some() => union.names.contains(ahead.string()?),
            _ => false,
        })
    }

    fn member(&mut self, key: &str, id: TypeId, depth: usize) -> Result<(), Fault> {
        self.write_comma();
        self.write_string(key.chars())?;
        self.write(':')?;
        self.value(id, depth).map_err(|fault| fault.within(Step::Field(key)))
    }

    fn write_comma(&mut self) {
        if let Some(json) = &mut self.json {
            push_comma(json);
        }
    }

    fn write_string(&mut self, characters: impl Iterator<Item = char>) -> Result<(), Fault> {
        let Some(json) = &mut self.json else { return Ok(()) };
        json.push('"');
        for character in characters {
            if json.len() >= JSON_BYTES_MAX {
                return Err(too_much_json());
            }
            push_escaped(json, character);
        }
        self.write('"')
    }

    fn write(&mut self, value: impl Display) -> Result<(), Fault> {
        let Some(json) = &mut self.json else { return Ok(()) };
        if write!(json, "{value}").is_err() || json.len() > JSON_BYTES_MAX {
            return Err(too_much_json());
        }
        Ok(())
    }
}
