//! Encodes Protobuf's JSON, with either kind of field names.
//!
//! Like generated code, it writes fields in the order of their numbers and leaves out implicit defaults. A key thus gets
//! the same bytes, and so the same partition, as from an application.

use std::collections::{BTreeMap, HashMap, HashSet};

use prost::Message as _;
use prost::encoding::{WireType, encode_key, encode_varint};
use prost_types::{Duration, Timestamp};

use super::json::Json;
use super::types::{Enum, Field, JsonForm, Kind, Label, Message, Types};
use super::validate::required;
use super::wire::deeper;
use super::{below, misfit, scalar, start_of};
use crate::error::RecordError;
use crate::limits::JSON_BYTES_MAX;

/// Size of a payload. The three bytes of `-1,` can take 15.
const PAYLOAD_BYTES_MAX: usize = JSON_BYTES_MAX;
/// Each message reads all JSON inside it. This allows the largest record 8 levels, and one of 1 MiB all.
const READ_BYTES_MAX: usize = 8 * JSON_BYTES_MAX;
/// Members of an object and of the objects around it, which are kept to find repeated ones.
const MEMBERS_MAX: usize = 400_000;

pub(super) fn encode(
    types: &Types,
    message: &Message,
    json: &str,
    out: &mut Vec<u8>,
) -> Result<(), RecordError> {
    Encoder { types, out, read_bytes: 0, members: 0 }.message(message, Json::parse(json)?, 0)
}

type Written = Result<(), RecordError>;

struct Encoder<'a> {
    types: &'a Types,
    out: &'a mut Vec<u8>,
    read_bytes: usize,
    /// How many are in memory.
    members: usize,
}

impl Encoder<'_> {
    fn message(&mut self, message: &Message, json: Json<'_>, depth: usize) -> Written {
        let (depth, outside) = (deeper(depth)?, self.members);
        self.read_bytes += json.text().len();
        if self.read_bytes > READ_BYTES_MAX {
            return Err(misfit("the record is nested too deeply for its size"));
        }
        match message.form {
            JsonForm::Wrapper => self.field(&message.fields[0], json, depth)?,
            JsonForm::Value => self.field(field_of_value(message, json), json, depth)?,
            JsonForm::Timestamp if !json.text().starts_with('{') => {
                let time = json.unquoted().parse::<Timestamp>();
                self.out.extend(
                    time.map_err(|_| json.is_not(r#"a time like "2030-01-31T12:00:00Z""#))?.encode_to_vec(),
                );
            }
            JsonForm::Duration if !json.text().starts_with('{') => {
                let duration = json.unquoted().parse::<Duration>();
                self.out
                    .extend(duration.map_err(|_| json.is_not(r#"a duration like "1.5s""#))?.encode_to_vec());
            }
            JsonForm::Any => self.any(message, json, depth)?,
            _ => self.object(message, &mut json.members()?, depth)?,
        }
        self.members = outside;
        Ok(())
    }

    fn object(
        &mut self,
        message: &Message,
        members: &mut dyn Iterator<Item = (Json<'_>, Json<'_>)>,
        depth: usize,
    ) -> Written {
        let mut given = BTreeMap::new();
        for (key, value) in members {
            self.keep_member()?;
            let name = key.string()?;
            let refusal = |reason: &str| below(&format!(".{}", start_of(&name)), misfit(reason));
            let field = message
                .field_named(&name)
                .ok_or_else(|| refusal(&format!("{} has no such field", message.name)))?;
            if given.insert(field.number, (field, value)).is_some() {
                return Err(refusal("this field is given twice"));
            }
        }
        given.retain(|_, (field, value)| value.text() != "null" || self.can_be_null(field));
        let missing = message.required.iter().find(|number| !given.contains_key(number));
        if let Some(field) = missing.and_then(|&number| message.field(number)) {
            return Err(required(field));
        }
        let mut chosen = HashMap::new();
        for (field, value) in given.into_values() {
            let written = match field.oneof.and_then(|oneof| chosen.insert(oneof, &field.name)) {
                Some(other) => Err(misfit(format!("'{other}' is in the same oneof: give only one of them"))),
                None => self.field(field, value, depth),
            };
            written.map_err(|error| below(&format!(".{}", field.name), error))?;
        }
        Ok(())
    }

    fn field(&mut self, field: &Field, json: Json<'_>, depth: usize) -> Written {
        let start = self.out.len();
        let value_start = start + prost::encoding::key_len(field.number);
        let at = |index: usize| move |error| below(&format!("[{index}]"), error);
        match (field.label, field.kind) {
            (Label::Map, Kind::Message(entry)) => self.map(field.number, &self.types[entry], json, depth)?,
            (Label::Repeated, _) => {
                for (index, element) in json.elements()?.enumerate() {
                    self.tagged(field, element, depth).map_err(at(index))?;
                }
            }
            (Label::Packed, _) => {
                for (index, element) in json.elements()?.enumerate() {
                    self.value(field.kind, element, depth).map_err(at(index))?;
                }
                self.delimit(field.number, start);
            }
            _ => self.tagged(field, json, depth)?,
        }
        // Each default is all zeros: a number, or the length of an empty string or list.
        if matches!(field.label, Label::Implicit | Label::Packed)
            && self.out[value_start..].iter().all(|&byte| byte == 0)
        {
            self.out.truncate(start);
        }
        Ok(())
    }

    fn map(&mut self, number: u32, entry: &Message, json: Json<'_>, depth: usize) -> Written {
        let mut seen = HashSet::new();
        for (key, value) in json.members()? {
            self.keep_member()?;
            let at_key = |error| below(&format!("[{}]", start_of(key.text())), error);
            if !seen.insert(key.text()) {
                return Err(at_key(misfit("this key is given twice")));
            }
            let start = self.out.len();
            self.tagged(&entry.fields[0], key, depth).map_err(at_key)?;
            self.tagged(&entry.fields[1], value, deeper(depth)?).map_err(at_key)?;
            self.delimit(number, start);
        }
        Ok(())
    }

    fn tagged(&mut self, field: &Field, json: Json<'_>, depth: usize) -> Written {
        let start = self.out.len();
        if field.wire_type != WireType::LengthDelimited {
            encode_key(field.number, field.wire_type, self.out);
        }
        self.value(field.kind, json, depth)?;
        match field.wire_type {
            WireType::LengthDelimited => self.delimit(field.number, start),
            WireType::StartGroup => encode_key(field.number, WireType::EndGroup, self.out),
            _ => {}
        }
        Ok(())
    }

    fn value(&mut self, kind: Kind, json: Json<'_>, depth: usize) -> Written {
        match kind {
            Kind::Message(id) => self.message(&self.types[id], json, depth)?,
            Kind::Scalar(scalar) => scalar::from_json(scalar, json, self.out)?,
            Kind::Enum(id) => encode_varint(enum_number(&self.types[id], json)? as u64, self.out),
        }
        if self.out.len() > PAYLOAD_BYTES_MAX {
            return Err(misfit(format!("the record has more than {PAYLOAD_BYTES_MAX} bytes")));
        }
        Ok(())
    }

    fn any(&mut self, any: &Message, json: Json<'_>, depth: usize) -> Written {
        let Some((position, (_, url))) =
            json.members()?.enumerate().find(|(_, (key, _))| key.unquoted() == "@type")
        else {
            return self.object(any, &mut json.members()?, depth);
        };
        let inner = url.string().ok().and_then(|url| self.types.find_by_url(&url));
        let inner = inner
            .ok_or_else(|| below(".@type", url.is_not("the URL of a message in the schema or its imports")))?;
        self.tagged(&any.fields[0], url, depth)?;
        let start = self.out.len();
        let mut others =
            json.members()?.enumerate().filter(|(index, _)| *index != position).map(|(_, member)| member);
        if inner.form == JsonForm::Object {
            self.object(inner, &mut others, deeper(depth)?)?;
        } else {
            let only = others.next().filter(|(key, _)| key.unquoted() == "value" && others.next().is_none());
            let (_, value) = only.ok_or_else(|| json.is_not(r#"only "@type" and "value""#))?;
            self.message(inner, value, depth).map_err(|error| below(".value", error))?;
        }
        if self.out.len() > start {
            self.delimit(any.fields[1].number, start);
        }
        Ok(())
    }

    /// Puts a tag and a length before the bytes from `start` on.
    fn delimit(&mut self, number: u32, start: usize) {
        let length = self.out.len() - start;
        encode_key(number, WireType::LengthDelimited, self.out);
        encode_varint(length as u64, self.out);
        self.out[start..].rotate_left(length);
    }

    /// For all other fields, `null` means that they are not set.
    fn can_be_null(&self, field: &Field) -> bool {
        match field.kind {
            _ if field.is_repeated() => false,
            Kind::Message(id) => self.types[id].form == JsonForm::Value,
            Kind::Enum(id) => self.types[id].is_null(),
            Kind::Scalar(_) => false,
        }
    }

    fn keep_member(&mut self) -> Written {
        self.members += 1;
        if self.members > MEMBERS_MAX {
            return Err(misfit(format!("a message has more than {MEMBERS_MAX} fields and keys")));
        }
        Ok(())
    }
}

/// Returns the field of `google.protobuf.Value` for this kind of JSON.
fn field_of_value<'m>(value: &'m Message, json: Json<'_>) -> &'m Field {
    let name = match json.text().bytes().next() {
        Some(b'n') => "null_value",
        Some(b't' | b'f') => "bool_value",
        Some(b'"') => "string_value",
        Some(b'{') => "struct_value",
        Some(b'[') => "list_value",
        _ => "number_value",
    };
    value.field_named(name).expect("no schema can replace a well-known type")
}

fn enum_number(enumeration: &Enum, json: Json<'_>) -> Result<i32, RecordError> {
    let number = match json.text() {
        "null" if enumeration.is_null() => Some(0),
        _ if json.is_string() => enumeration.numbers.get(json.string()?.as_str()).copied(),
        number => number.parse().ok().filter(|&number| enumeration.allows(number)),
    };
    number.ok_or_else(|| json.is_not(&format!("a value of {}", enumeration.name)))
}
