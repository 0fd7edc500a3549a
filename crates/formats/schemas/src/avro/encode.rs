//! Writes JSON as a payload. It accepts what `decode` writes, and a wrapper around the value of any union. A value
//! without a wrapper takes the first branch that it fits.

use std::str::FromStr;

use super::binary::{put_bytes, put_long};
use super::model::{Field, Fixed, Model, Record, Type, TypeId, Union};
use crate::budget::Budget;
use crate::fault::{Fault, Step, descend};
use crate::json::{Document, Json, Kind};
use crate::limits::{JSON_BYTES_MAX, RESOLVED_BYTES_MAX};

/// Steps for each byte of JSON. They leave room to try several branches of each union.
const STEPS_PER_BYTE: usize = 8;
/// Steps that any record may take. They suffice for `{}` and the defaults of the widest schema.
const STEPS_MIN: usize = 1_000_000;
/// What it costs to describe why a branch does not fit.
const STEPS_PER_FAULT: usize = 8;
/// Defaults and fixed sizes can make a payload larger than its JSON.
const PAYLOAD_BYTES_MAX: usize = JSON_BYTES_MAX;

pub(super) fn from_json(model: &Model, root: TypeId, json: &str, out: &mut Vec<u8>) -> Result<(), Fault> {
    let document = Document::of_record(json)?;
    document.root().refuse_repeated_keys()?;
    let budget = &mut Budget::new(STEPS_MIN + STEPS_PER_BYTE * json.len());
    let mut encoder = Encoder { model, out, budget, source: Source::Record, open_default_bytes: 0 };
    // Confluent's serializers write no length if the whole schema is `bytes`.
    if let Type::Bytes(_) = model[root] {
        return encoder.bytes(&model[root], document.root()).map(|bytes| out.extend(bytes));
    }
    encoder.value(root, document.root(), 0)
}

/// Fails unless the field has a default that fits its type.
pub(super) fn check_default(model: &Model, field: &Field, budget: &mut Budget) -> Result<(), Fault> {
    Encoder { model, out: &mut Vec::new(), budget, source: Source::Default, open_default_bytes: 0 }
        .default(field, 0)
}

struct Encoder<'a> {
    model: &'a Model,
    out: &'a mut Vec<u8>,
    budget: &'a mut Budget,
    source: Source,
    /// Size of the defaults that are being written, one inside the other. Each has its index in memory.
    open_default_bytes: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    Record,
    /// A default has no wrappers, spells a decimal as its bytes, and may have fields that its type lacks.
    Default,
}

impl Encoder<'_> {
    fn value(&mut self, id: TypeId, json: Json<'_>, depth: usize) -> Result<(), Fault> {
        self.budget.spend_on_bytes(json.literal().len())?;
        match (&self.model[id], json.kind()) {
            (Type::Union(union), _) => self.union(union, json, depth),
            (Type::Array(items), Kind::Array) => self.collection(*items, json, descend(depth)?),
            (Type::Map(values), Kind::Object) => self.collection(*values, json, descend(depth)?),
            (Type::Record(record), Kind::Object) => self.record(record, json, descend(depth)?),
            (expected, _) => self.scalar(expected, json),
        }?;
        self.check_room(0)
    }

    fn scalar(&mut self, expected: &Type, json: Json<'_>) -> Result<(), Fault> {
        let mismatch = || Fault::new(format!("expected {expected}, found {json}"));
        // A default is read as other libraries read it.
        let temporal =
            expected.temporal().filter(|_| json.kind() == Kind::String && self.source == Source::Record);
        let units = temporal.map(|temporal| temporal.to_units(json)).transpose()?;
        let long = || units.or_else(|| json.as_number()?.to_i64());
        match expected {
            Type::Null if json.kind() == Kind::Null => {}
            Type::Boolean => self.out.push(json.as_bool().ok_or_else(mismatch)?.into()),
            Type::Int(_) => {
                put_long(self.out, long().filter(|&it| i32::try_from(it).is_ok()).ok_or_else(mismatch)?)
            }
            Type::Long(_) => put_long(self.out, long().ok_or_else(mismatch)?),
            Type::Float => self.out.extend(float::<f32>(json).ok_or_else(mismatch)?.to_le_bytes()),
            Type::Double => self.out.extend(float::<f64>(json).ok_or_else(mismatch)?.to_le_bytes()),
            Type::String => put_bytes(self.out, json.as_str().ok_or_else(mismatch)?.as_bytes()),
            Type::Bytes(_) => self.bytes(expected, json).map(|bytes| put_bytes(self.out, &bytes))?,
            Type::Fixed(fixed) => self.bytes(expected, json).and_then(|bytes| self.fixed(fixed, &bytes))?,
            Type::Enum(enumeration) => match json.as_str().and_then(|it| enumeration.symbols.position(&it)) {
                Some(position) => put_long(self.out, position as i64),
                None => {
                    return Err(Fault::new(format!("expected one of {}, found {json}", enumeration.symbols)));
                }
            },
            _ => return Err(mismatch()),
        }
        Ok(())
    }

    fn bytes(&mut self, expected: &Type, json: Json<'_>) -> Result<Vec<u8>, Fault> {
        if let (Some(decimal), Source::Record) = (expected.decimal(), self.source) {
            let number = json.as_number();
            let number =
                number.ok_or_else(|| Fault::new(format!("expected a number for {decimal}, found {json}")))?;
            let bytes = decimal.write(number)?;
            // The conversion passes over the bytes once for each digit.
            self.budget.spend_on_bytes(decimal.scale + bytes.len().pow(2))?;
            return Ok(bytes);
        }
        let bytes = json.as_str().and_then(|text| text.chars().map(|it| u8::try_from(it).ok()).collect());
        let bytes: Vec<u8> = bytes.ok_or_else(|| {
            Fault::new(format!("expected a string with a character up to \\u00ff for each byte, found {json}"))
        })?;
        if let Some(decimal) = expected.decimal() {
            decimal.read(&bytes)?;
        }
        Ok(bytes)
    }

    fn fixed(&mut self, fixed: &Fixed, bytes: &[u8]) -> Result<(), Fault> {
        if fixed.decimal.is_some() && self.source == Source::Record {
            self.check_room(fixed.size)?;
            self.budget.spend_on_bytes(fixed.size)?;
            let sign = if bytes[0] >= 0x80 { 0xff } else { 0 };
            self.out.resize(self.out.len() + fixed.size - bytes.len(), sign);
        } else if bytes.len() != fixed.size {
            return Err(Fault::new(format!("expected {} bytes, found {}", fixed.size, bytes.len())));
        }
        self.out.extend_from_slice(bytes);
        Ok(())
    }

    fn collection(&mut self, id: TypeId, json: Json<'_>, depth: usize) -> Result<(), Fault> {
        let count = json.len();
        self.budget.spend(count)?;
        if count > 0 {
            put_long(self.out, count as i64);
        }
        for (index, item) in json.items().enumerate() {
            self.value(id, item, depth).map_err(|fault| fault.within(Step::Item(index)))?;
        }
        for (key, value) in json.members() {
            self.budget.spend_on_bytes(key.len())?;
            put_bytes(self.out, key.as_bytes());
            self.value(id, value, depth).map_err(|fault| fault.within(Step::Field(&key)))?;
        }
        put_long(self.out, 0);
        Ok(())
    }

    fn record(&mut self, record: &Record, json: Json<'_>, depth: usize) -> Result<(), Fault> {
        let mut given = Vec::new();
        for (key, value) in json.members() {
            self.budget.spend_on_bytes(key.len())?;
            if let Some(position) = record.names.position(&key) {
                given.push((position, value));
            } else if self.source == Source::Record {
                let reason = format!("the schema has no such field, only {}", record.names);
                return Err(Fault::new(reason).within(Step::Field(&key)));
            }
        }
        given.sort_unstable_by_key(|(position, _)| *position);
        let mut given = given.into_iter().peekable();
        for (position, field) in record.fields.iter().enumerate() {
            let written = match given.next_if(|(next, _)| *next == position) {
                Some((_, value)) => self.value(field.type_id, value, depth),
                None => self.default(field, depth),
            };
            written.map_err(|fault| fault.within(Step::Field(&record.names[position])))?;
        }
        Ok(())
    }

    fn default(&mut self, field: &Field, depth: usize) -> Result<(), Fault> {
        let text =
            field.default.as_ref().ok_or_else(|| Fault::new("the field is missing, and has no default"))?;
        self.budget.spend_on_bytes(text.len())?;
        let open_default_bytes = self.open_default_bytes + text.len();
        if open_default_bytes > RESOLVED_BYTES_MAX {
            return Err(Fault::limit("the field is missing, and its default contains itself"));
        }
        Encoder {
            model: self.model,
            out: self.out,
            budget: self.budget,
            source: Source::Default,
            open_default_bytes,
        }
        .value(field.type_id, Document::of_record(text)?.root(), depth)
        .map_err(|fault| fault.with_context("the field is missing, and its default is invalid"))
    }

    fn union(&mut self, union: &Union, json: Json<'_>, depth: usize) -> Result<(), Fault> {
        let mut explanation = None;
        if let Some((position, inner)) = self.wrapped(union, json)? {
            let Some(fault) = self.try_branch(union, position, inner, descend(depth)?)? else { return Ok(()) };
            explanation = Some(fault.within(Step::Field(&union.names[position])));
        }
        let alike = union.kinds[json.kind() as usize];
        for (position, &branch) in union.branches.iter().enumerate() {
            self.budget.spend(1)?;
            let is_alike = self.model[branch].kind() == json.kind();
            // Without a branch for strings, "NaN" can still be a float, and "2026-05-01" a date.
            if is_alike || alike == 0 || self.source == Source::Default {
                let Some(fault) = self.try_branch(union, position, json, depth)? else { return Ok(()) };
                let is_time =
                    alike == 0 && json.kind() == Kind::String && self.model[branch].temporal().is_some();
                if (is_alike && alike == 1) || is_time {
                    explanation.get_or_insert(fault);
                }
            }
        }
        let advice = if alike > 1 { " that fits none: write {\"branch\": value} to see why" } else { "" };
        Err(explanation
            .unwrap_or_else(|| Fault::new(format!("expected one of {}, found {json}{advice}", union.names))))
    }

    /// Returns the branch and the value in `{"branch": value}`.
    fn wrapped<'j>(&mut self, union: &Union, json: Json<'j>) -> Result<Option<(usize, Json<'j>)>, Fault> {
        let mut members = json.members();
        let Some((key, inner)) = members.next() else { return Ok(None) };
        let second = members.next();
        self.budget.spend_on_bytes(key.len() + second.as_ref().map_or(0, |(key, _)| key.len()))?;
        if second.is_some() || self.source == Source::Default {
            return Ok(None);
        }
        Ok(union.names.position(&key).map(|position| (position, inner)))
    }

    /// Writes a value as this branch, or writes nothing and returns why it does not fit.
    fn try_branch(
        &mut self,
        union: &Union,
        position: usize,
        json: Json<'_>,
        depth: usize,
    ) -> Result<Option<Fault>, Fault> {
        let start = self.out.len();
        put_long(self.out, position as i64);
        match self.value(union.branches[position], json, depth) {
            Ok(()) => Ok(None),
            Err(fault) if fault.is_limit() => Err(fault),
            Err(fault) => {
                self.budget.spend(STEPS_PER_FAULT)?;
                self.out.truncate(start);
                Ok(Some(fault))
            }
        }
    }

    fn check_room(&self, bytes: usize) -> Result<(), Fault> {
        if self.out.len().saturating_add(bytes) > PAYLOAD_BYTES_MAX {
            return Err(Fault::limit(format!("the record has more than {PAYLOAD_BYTES_MAX} bytes")));
        }
        Ok(())
    }
}

/// A number beyond the type's range is refused, and does not become infinite.
fn float<F: FromStr + Into<f64> + Copy>(json: Json<'_>) -> Option<F> {
    match json.as_str().as_deref() {
        Some(name @ ("NaN" | "Infinity" | "-Infinity")) => name.parse().ok(),
        Some(_) => None,
        None => json.literal().parse().ok().filter(|&value: &F| value.into().is_finite()),
    }
}
