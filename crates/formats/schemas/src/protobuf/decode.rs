//! Writes a payload as Protobuf's JSON, made for searching.
//!
//! Fields have the names of the `.proto` file, and 64-bit integers are numbers with all their digits. A field that
//! cannot be unset appears even with its default value. A well-known type that its special form cannot express, such as
//! an `Any` of an unknown type, is an object of its fields. A field that the schema lacks has its number in brackets.

use std::collections::{HashMap, HashSet};

use prost::encoding::WireType;
use prost_types::Duration;
use prost_types::field_descriptor_proto::Type;

use super::json::JsonWriter;
use super::types::{Field, JsonForm, Kind, Label, Message, Types};
use super::validate::{UnknownFields, utf8, validate};
use super::wire::{Reader, deeper};
use super::{misfit, scalar};
use crate::error::RecordError;
use crate::moment::{SECOND_NANOS, to_rfc_3339};

/// Fields of a message and of the messages around it, which take 12 MiB. A packed list counts once.
const OCCURRENCES_MAX: usize = 400_000;
/// 10,000 years, the limit of `google.protobuf.Duration`.
const DURATION_SECONDS_MAX: u64 = 315_576_000_000;
const NANOS_MAX: u32 = 999_999_999;

pub(super) fn decode(types: &Types, message: &Message, payload: &[u8]) -> Result<String, RecordError> {
    validate(types, message, payload, UnknownFields::Skipped)?;
    let mut decoder = Decoder { types, out: JsonWriter::default(), occurrences: 0 };
    decoder.message(message, &[Occurrence::of(payload)], 0)?;
    Ok(decoder.out.finish())
}

type Written = Result<(), RecordError>;

struct Decoder<'t> {
    types: &'t Types,
    out: JsonWriter,
    /// How many are in memory.
    occurrences: usize,
}

/// A value in a message. A field can occur anywhere and often: lists grow, messages merge, and the last scalar wins.
#[derive(Clone, Copy)]
struct Occurrence<'a> {
    number: u32,
    /// Tells how to show a field that the schema lacks.
    wire_type: WireType,
    /// `None` only makes the field appear.
    bytes: Option<&'a [u8]>,
}

impl Decoder<'_> {
    /// Writes the message that results from merging `parts`.
    fn message(&mut self, message: &Message, parts: &[Occurrence<'_>], depth: usize) -> Written {
        let (depth, outside) = (deeper(depth)?, self.occurrences);
        let found = self.split(message, parts)?;
        let has_unknown = || found.iter().any(|each| message.field(each.number).is_none());
        match message.form {
            JsonForm::Object => self.object(message, &found, depth)?,
            _ if has_unknown() => self.object(message, &found, depth)?,
            JsonForm::Wrapper => self.field(&message.fields[0], &found, depth)?,
            JsonForm::Value => match found.first().and_then(|first| message.field(first.number)) {
                Some(field) => self.field(field, &found, depth)?,
                None => self.out.raw("null")?,
            },
            JsonForm::Timestamp | JsonForm::Duration => match time(message.form, &found) {
                Some(text) => self.out.value(text.as_str())?,
                None => self.object(message, &found, depth)?,
            },
            JsonForm::Any => self.any(message, &found, depth)?,
        }
        self.occurrences = outside;
        Ok(())
    }

    /// Returns the fields that count, sorted by number.
    fn split<'a>(
        &mut self,
        message: &Message,
        parts: &[Occurrence<'a>],
    ) -> Result<Vec<Occurrence<'a>>, RecordError> {
        let mut found: Vec<_> = message
            .never_unset
            .iter()
            .map(|&number| Occurrence { number, bytes: None, ..Occurrence::of(&[]) })
            .collect();
        for mut reader in values(parts).map(Reader) {
            while !reader.is_empty() {
                let (number, wire_type) = reader.tag()?;
                if self.occurrences + found.len() >= OCCURRENCES_MAX {
                    return Err(misfit(format!(
                        "a message has more than {OCCURRENCES_MAX} values, too many to show"
                    )));
                }
                found.push(Occurrence { number, wire_type, bytes: Some(reader.value(wire_type)?) });
            }
        }
        self.occurrences += found.len();
        if !message.oneofs.is_empty() {
            drop_replaced(message, &mut found);
        }
        found.sort_by_key(|each| each.number);
        Ok(found)
    }

    fn object(&mut self, message: &Message, found: &[Occurrence<'_>], depth: usize) -> Written {
        self.out.raw("{")?;
        self.members(message, found, depth)?;
        self.out.raw("}")
    }

    fn members(&mut self, message: &Message, found: &[Occurrence<'_>], depth: usize) -> Written {
        for same in found.chunk_by(|one, next| one.number == next.number) {
            self.out.separate()?;
            match message.field(same[0].number) {
                Some(field) => {
                    self.out.raw(format_args!("\"{}\":", field.name))?;
                    self.field(field, same, depth)?;
                }
                None => self.unknown_field(same)?,
            }
        }
        Ok(())
    }

    /// Only the wire type is known. Bytes that are no text may be a message or a packed list.
    fn unknown_field(&mut self, found: &[Occurrence<'_>]) -> Written {
        let [open, close] = if found.len() > 1 { ["[", "]"] } else { ["", ""] };
        self.out.raw(format_args!("\"[{}]\":{open}", found[0].number))?;
        for (index, &Occurrence { wire_type, bytes, .. }) in found.iter().enumerate() {
            let bytes = bytes.unwrap_or_default();
            let is_text = |text: &str| !text.contains(char::is_control);
            let (kind, open, close) = match wire_type {
                WireType::Varint => (Type::Int64, "", ""),
                WireType::ThirtyTwoBit => (Type::Fixed32, r#"{"fixed32":"#, "}"),
                WireType::SixtyFourBit => (Type::Fixed64, r#"{"fixed64":"#, "}"),
                WireType::LengthDelimited if str::from_utf8(bytes).is_ok_and(is_text) => (Type::String, "", ""),
                _ => (Type::Bytes, r#"{"base64":"#, "}"),
            };
            self.out.raw(format_args!("{}{open}", if index > 0 { "," } else { "" }))?;
            scalar::to_json(kind, bytes, &mut self.out)?;
            self.out.raw(close)?;
        }
        self.out.raw(close)
    }

    fn field(&mut self, field: &Field, found: &[Occurrence<'_>], depth: usize) -> Written {
        match (field.label, field.kind) {
            (Label::Map, Kind::Message(entry)) => self.map(&self.types[entry], found, depth),
            (Label::Repeated | Label::Packed, _) => self.list(field, found, depth),
            _ => self.value(field.kind, found, depth),
        }
    }

    fn list(&mut self, field: &Field, found: &[Occurrence<'_>], depth: usize) -> Written {
        self.out.raw("[")?;
        for bytes in values(found) {
            if field.is_number() {
                let mut packed = Reader(bytes);
                while !packed.is_empty() {
                    self.out.separate()?;
                    self.value(field.kind, &[Occurrence::of(packed.value(field.wire_type)?)], depth)?;
                }
            } else {
                self.out.separate()?;
                self.value(field.kind, &[Occurrence::of(bytes)], depth)?;
            }
        }
        self.out.raw("]")
    }

    fn map(&mut self, entry: &Message, found: &[Occurrence<'_>], depth: usize) -> Written {
        let (key, value) = (&entry.fields[0], &entry.fields[1]);
        let quote = if key.kind == Kind::Scalar(Type::String) { "" } else { "\"" };
        self.out.raw("{")?;
        for bytes in last_for_each_key(key, found).into_iter().rev() {
            let outside = self.occurrences;
            let pair = self.split(entry, &[Occurrence::of(bytes)])?;
            let (keys, values) = first_and_second(&pair);
            self.out.separate()?;
            self.out.raw(quote)?;
            self.value(key.kind, keys, depth)?;
            self.out.raw(format_args!("{quote}:"))?;
            self.value(value.kind, values, deeper(depth)?)?;
            self.occurrences = outside;
        }
        self.out.raw("}")
    }

    fn value(&mut self, kind: Kind, found: &[Occurrence<'_>], depth: usize) -> Written {
        match kind {
            Kind::Message(id) => self.message(&self.types[id], found, depth),
            Kind::Scalar(scalar) => scalar::to_json(scalar, last(found), &mut self.out),
            Kind::Enum(id) if self.types[id].is_null() => self.out.raw("null"),
            Kind::Enum(id) => {
                let number = scalar::varint(last(found)) as i32;
                match self.types[id].names.get(&number) {
                    Some(name) => self.out.value(&**name),
                    None => self.out.raw(number),
                }
            }
        }
    }

    fn any(&mut self, any: &Message, found: &[Occurrence<'_>], depth: usize) -> Written {
        let (urls, payloads) = first_and_second(found);
        let (url, payload) = (utf8(last(urls))?, last(payloads));
        let fits = |inner: &&Message| validate(self.types, inner, payload, UnknownFields::Refused).is_ok();
        let Some(inner) = self.types.find_by_url(url).filter(fits) else {
            return self.object(any, found, depth);
        };
        self.out.raw(r#"{"@type":"#)?;
        self.out.value(url)?;
        if inner.form == JsonForm::Object {
            let found = self.split(inner, &[Occurrence::of(payload)])?;
            self.members(inner, &found, deeper(depth)?)?;
        } else {
            self.out.raw(r#","value":"#)?;
            self.message(inner, &[Occurrence::of(payload)], depth)?;
        }
        self.out.raw("}")
    }
}

impl<'a> Occurrence<'a> {
    fn of(bytes: &'a [u8]) -> Self {
        Self { number: 0, wire_type: WireType::LengthDelimited, bytes: Some(bytes) }
    }
}

fn values<'a>(found: &[Occurrence<'a>]) -> impl DoubleEndedIterator<Item = &'a [u8]> {
    found.iter().filter_map(|each| each.bytes)
}

fn last<'a>(found: &[Occurrence<'a>]) -> &'a [u8] {
    values(found).next_back().unwrap_or_default()
}

/// Returns the fields with the numbers 1 and 2.
fn first_and_second<'f, 'a>(found: &'f [Occurrence<'a>]) -> (&'f [Occurrence<'a>], &'f [Occurrence<'a>]) {
    let known = &found[..found.partition_point(|each| each.number <= 2)];
    known.split_at(known.partition_point(|each| each.number == 1))
}

/// Drops each member of a oneof that another member follows.
fn drop_replaced(message: &Message, found: &mut Vec<Occurrence<'_>>) {
    let mut winners = HashMap::new();
    found.reverse();
    found.retain(|each| {
        let Some(oneof) = message.field(each.number).and_then(|field| field.oneof) else { return true };
        let winner = winners.entry(oneof).or_insert(Some(each.number));
        *winner = winner.filter(|&number| number == each.number);
        winner.is_some()
    });
    found.reverse();
}

/// Returns the entries of a map that no later one replaces, from the last to the first.
fn last_for_each_key<'a>(key: &Field, entries: &[Occurrence<'a>]) -> Vec<&'a [u8]> {
    let key_of = |entry| {
        let mut reader = Reader(entry);
        let keys = std::iter::from_fn(|| reader.field().ok()?).filter(|&(number, _)| number == key.number);
        let is_zero = |bytes: &[u8]| key.is_number() && bytes.iter().all(|&byte| byte == 0);
        keys.last().map(|(_, bytes)| bytes).filter(|bytes| !is_zero(bytes)).unwrap_or_default()
    };
    let mut seen = HashSet::new();
    values(entries).rev().filter(|&entry| seen.insert(key_of(entry))).collect()
}

/// Returns the text of a timestamp or a duration, if it is in range.
fn time(form: JsonForm, found: &[Occurrence<'_>]) -> Option<String> {
    let (seconds, nanos) = first_and_second(found);
    let (seconds, nanos) = (scalar::varint(last(seconds)) as i64, scalar::varint(last(nanos)) as i32);
    if nanos.unsigned_abs() > NANOS_MAX {
        None
    } else if form == JsonForm::Timestamp {
        to_rfc_3339(i128::from(seconds) * SECOND_NANOS + i128::from(nanos)).filter(|_| nanos >= 0)
    } else {
        let has_one_sign = seconds.signum() * i64::from(nanos) >= 0;
        (seconds.unsigned_abs() <= DURATION_SECONDS_MAX && has_one_sign)
            .then(|| Duration { seconds, nanos }.to_string())
    }
}
