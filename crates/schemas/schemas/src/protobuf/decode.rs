//! Writes a payload as Protobuf's JSON, made for searching.
//!
//! Fields have the names of the `.proto` file, and 64-bit integers are numbers with all their digits. A field that
//! cannot be unset appears even with its default value. A well-known type that its special form cannot express, such as
//! an `Any` of an unknown type, is an object of its fields.

use std::collections::{HashMap, HashSet};
use std::ops::RangeInclusive;

use prost_types::field_descriptor_proto::Type;
use prost_types::{Duration, Timestamp};

use super::json::JsonWriter;
use super::types::{Field, JsonForm, Kind, Label, Message, Types};
use super::validate::{utf8, validate};
use super::wire::{Reader, deeper};
use super::{misfit, scalar};
use crate::error::RecordError;

/// Fields of a message and of the messages around it, which take 12 MiB. A packed list counts once.
const OCCURRENCES_MAX: usize = 400_000;
/// The years 1 to 9999, which RFC 3339 can express.
const TIMESTAMP_SECONDS: RangeInclusive<i64> = -62_135_596_800..=253_402_300_799;
/// 10,000 years, the limit of `google.protobuf.Duration`.
const DURATION_SECONDS_MAX: u64 = 315_576_000_000;
const NANOS_MAX: u32 = 999_999_999;

pub(super) fn decode(types: &Types, message: &Message, payload: &[u8]) -> Result<String, RecordError> {
    validate(types, message, payload)?;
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
    /// `None` only makes the field appear.
    bytes: Option<&'a [u8]>,
}

impl Decoder<'_> {
    /// Writes the message that results from merging `parts`.
    fn message(&mut self, message: &Message, parts: &[Occurrence<'_>], depth: usize) -> Written {
        let (depth, outside) = (deeper(depth)?, self.occurrences);
        let found = self.split(message, parts)?;
        match message.form {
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
            JsonForm::Object => self.object(message, &found, depth)?,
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
        let mut found: Vec<_> =
            message.never_unset.iter().map(|&number| Occurrence { number, bytes: None }).collect();
        for mut reader in values(parts).map(Reader) {
            while let Some((number, bytes)) = reader.field()? {
                if self.occurrences + found.len() >= OCCURRENCES_MAX {
                    return Err(misfit(format!(
                        "a message has more than {OCCURRENCES_MAX} values, too many to show"
                    )));
                }
                found.push(Occurrence { number, bytes: Some(bytes) });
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
            let field = message.field(same[0].number).expect("validation refuses unknown fields");
            self.out.separate()?;
            self.out.raw(format_args!("\"{}\":", field.name))?;
            self.field(field, same, depth)?;
        }
        Ok(())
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
        let Some(inner) =
            self.types.find_by_url(url).filter(|inner| validate(self.types, inner, payload).is_ok())
        else {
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
        Self { number: 0, bytes: Some(bytes) }
    }
}

fn values<'a>(found: &[Occurrence<'a>]) -> impl DoubleEndedIterator<Item = &'a [u8]> {
    found.iter().filter_map(|each| each.bytes)
}

fn last<'a>(found: &[Occurrence<'a>]) -> &'a [u8] {
    values(found).next_back().unwrap_or_default()
}

/// Separates the fields of a message that has only the numbers 1 and 2.
fn first_and_second<'f, 'a>(found: &'f [Occurrence<'a>]) -> (&'f [Occurrence<'a>], &'f [Occurrence<'a>]) {
    found.split_at(found.partition_point(|each| each.number == 1))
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
        (TIMESTAMP_SECONDS.contains(&seconds) && nanos >= 0).then(|| Timestamp { seconds, nanos }.to_string())
    } else {
        let has_one_sign = seconds.signum() * i64::from(nanos) >= 0;
        (seconds.unsigned_abs() <= DURATION_SECONDS_MAX && has_one_sign)
            .then(|| Duration { seconds, nanos }.to_string())
    }
}
