//! JSON as its text, with an index of four bytes for each value.
//!
//! `serde_json::Value` rounds numbers, sorts keys, drops repeated ones, and takes 16 times the size of `[0,0,…]`. A
//! [`Document`] loses nothing, and takes at most twice the size of its text. `serde_json` still checks the syntax.

mod equality;
mod lenient;
mod number;
mod text;

use std::borrow::Cow;
use std::{fmt, iter, ptr};

use serde::de::IgnoredAny;

pub(crate) use self::equality::{Fingerprint, find_repeat};
pub(crate) use self::number::Number;
pub(crate) use self::text::{
    KeyOrder, Numbers, push_comma, push_escaped, push_key, push_string, without_whitespace,
};
use self::text::{first_scalar, unquote};
use crate::error::{RecordError, SchemaError};
use crate::fault::{Fault, Step, descend, excerpt};
use crate::json_text;
use crate::limits::{DEPTH_MAX, JSON_BYTES_MAX};

const ARRAY: u32 = 1 << 31;
const OBJECT: u32 = 1 << 30;
const _: () = assert!(JSON_BYTES_MAX < OBJECT as usize);

/// Well-formed JSON with at most [`DEPTH_MAX`] levels.
pub(crate) struct Document<'a> {
    text: Cow<'a, str>,
    /// One for each key and value, in the order of the text. For a scalar, it is the offset in the text. For a
    /// container, it is [`ARRAY`] or [`OBJECT`] plus the index of the first token after its contents.
    tokens: Vec<u32>,
}

/// A value in a [`Document`]. It is displayed as an error quotes it.
#[derive(Clone, Copy)]
pub(crate) struct Json<'a> {
    document: &'a Document<'a>,
    index: usize,
}

/// Tells a value from all others, also from equal ones, while their documents are borrowed.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Location {
    document: usize,
    index: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Kind {
    Null,
    Boolean,
    Number,
    String,
    Array,
    Object,
}

impl<'a> Document<'a> {
    pub(crate) fn of_record(text: &'a str) -> Result<Self, Fault> {
        check_syntax(text)?;
        Self::index(text.into())
    }

    /// Of repeated keys, the last counts.
    pub(crate) fn of_schema(text: impl Into<Cow<'a, str>>) -> Result<Self, SchemaError> {
        let text = text.into();
        check_syntax(&text).map_err(|fault| {
            let RecordError { path, reason } = fault.into();
            SchemaError::Invalid { place: path, reason }
        })?;
        let too_deep = |_| SchemaError::TooLarge { what: "levels of nesting", max: DEPTH_MAX };
        let document = Self::index(text).map_err(too_deep)?;
        if document.root().refuse_repeated_keys().is_ok() {
            return Ok(document);
        }
        let mut distinct = String::new();
        lenient::print_with_distinct_keys(document.root(), &mut distinct);
        Self::index(distinct.into()).map_err(too_deep)
    }

    pub(crate) fn of_schema_with_comments(text: &'a str) -> Result<Self, SchemaError> {
        Self::of_schema(lenient::without_comments(text))
    }

    fn index(text: Cow<'a, str>) -> Result<Self, Fault> {
        let mut tokens = Vec::with_capacity(text.len().div_ceil(2));
        let mut open = [0; DEPTH_MAX];
        let mut depth = 0;
        for (offset, token) in json_text::tokens(text.as_bytes()) {
            let byte = token[0];
            match byte {
                b'[' | b'{' => {
                    depth = descend(depth)?;
                    open[depth - 1] = tokens.len();
                    tokens.push(if byte == b'[' { ARRAY } else { OBJECT });
                }
                b']' | b'}' => {
                    depth -= 1;
                    tokens[open[depth]] |= tokens.len() as u32;
                }
                b',' | b':' => {}
                _ => tokens.push(offset as u32),
            }
        }
        Ok(Self { text, tokens })
    }

    pub(crate) fn root(&self) -> Json<'_> {
        Json { document: self, index: 0 }
    }
}

fn check_syntax(text: &str) -> Result<(), Fault> {
    if text.len() > JSON_BYTES_MAX {
        return Err(too_much_json());
    }
    match serde_json::from_str(text) {
        Ok(IgnoredAny) => Ok(()),
        Err(error) => Err(Fault::new(format!("this is not JSON: {error}"))),
    }
}

pub(crate) fn too_much_json() -> Fault {
    Fault::limit(format!("the record has more than {JSON_BYTES_MAX} bytes as JSON"))
}

impl<'a> Json<'a> {
    pub(crate) fn kind(self) -> Kind {
        match self.token() {
            ARRAY.. => Kind::Array,
            OBJECT.. => Kind::Object,
            offset => match self.document.text.as_bytes()[offset as usize] {
                b'n' => Kind::Null,
                b't' | b'f' => Kind::Boolean,
                b'"' => Kind::String,
                _ => Kind::Number,
            },
        }
    }

    /// Returns a scalar as it is written, and nothing for a container. Takes time in proportion to its length.
    pub(crate) fn literal(self) -> &'a str {
        match self.token() {
            OBJECT.. => "",
            offset => first_scalar(&self.document.text[offset as usize..]),
        }
    }

    pub(crate) fn as_bool(self) -> Option<bool> {
        (self.kind() == Kind::Boolean).then(|| self.literal() == "true")
    }

    pub(crate) fn as_number(self) -> Option<Number<'a>> {
        (self.kind() == Kind::Number).then(|| Number::of_literal(self.literal()))
    }

    pub(crate) fn as_count(self) -> Option<usize> {
        self.as_number()?.to_i64()?.try_into().ok()
    }

    pub(crate) fn as_str(self) -> Option<Cow<'a, str>> {
        (self.kind() == Kind::String).then(|| unquote(self.literal()))
    }

    /// Returns the items of an array. Other values have none.
    pub(crate) fn items(self) -> impl Iterator<Item = Self> + Clone {
        self.children(Kind::Array)
    }

    /// Returns the members of an object. Other values have none.
    pub(crate) fn members(self) -> impl Iterator<Item = (Cow<'a, str>, Self)> + Clone {
        self.entries().map(|(key, value)| (unquote(key.literal()), value))
    }

    /// Like [`Json::members`], with the keys as JSON.
    pub(crate) fn entries(self) -> impl Iterator<Item = (Self, Self)> + Clone {
        let mut children = self.children(Kind::Object);
        iter::from_fn(move || Some((children.next()?, children.next()?)))
    }

    pub(crate) fn location(self) -> Location {
        Location { document: ptr::from_ref(self.document).addr(), index: self.index }
    }

    /// Returns the number of items or members, which it has to count.
    pub(crate) fn len(self) -> usize {
        self.items().count() + self.entries().count()
    }

    /// Returns about how many bytes of text the value has, which it has to count.
    pub(crate) fn size(self) -> usize {
        (self.index..self.end()).map(|index| Self { index, ..self }.literal().len() + 1).sum()
    }

    pub(crate) fn get(self, key: &str) -> Option<Self> {
        self.members().find(|(name, _)| name == key).map(|(_, value)| value)
    }

    /// Returns an attribute of a schema, unless it is null.
    pub(crate) fn optional(self, key: &str) -> Option<Self> {
        self.get(key).filter(|value| value.kind() != Kind::Null)
    }

    pub(crate) fn required(self, key: &str) -> Result<Self, SchemaError> {
        self.get(key).ok_or_else(|| self.invalid(format!("\"{key}\" is missing")))
    }

    /// Returns an error that names the path to this part of a schema.
    pub(crate) fn invalid(self, reason: impl Into<String>) -> SchemaError {
        let mut place = "$".to_owned();
        let mut outer = self.document.root();
        loop {
            if let Some((key, value)) = outer.members().find(|(_, value)| value.contains(self)) {
                place += &Step::Field(&key).to_string();
                outer = value;
            } else if let Some((index, item)) = outer.items().enumerate().find(|(_, item)| item.contains(self))
            {
                place += &Step::Item(index).to_string();
                outer = item;
            } else {
                return SchemaError::Invalid { place, reason: reason.into() };
            }
        }
    }

    /// Returns this part of a schema if it is of the right kind.
    pub(crate) fn of_kind(self, kind: Kind) -> Result<Self, SchemaError> {
        if self.kind() == kind { Ok(self) } else { Err(self.invalid(format!("expected {kind}, found {self}"))) }
    }

    /// Returns a part of a schema that must be a string.
    pub(crate) fn string(self) -> Result<Cow<'a, str>, SchemaError> {
        Ok(unquote(self.of_kind(Kind::String)?.literal()))
    }

    fn contains(self, inner: Self) -> bool {
        (self.index..self.end()).contains(&inner.index)
    }

    fn children(self, kind: Kind) -> impl Iterator<Item = Self> + Clone {
        let end = if self.kind() == kind { self.end() } else { 0 };
        let at = move |index| (index < end).then_some(Self { index, ..self });
        iter::successors(at(self.index + 1), move |child| at(child.end()))
    }

    /// Returns the index of the first token after this value.
    fn end(self) -> usize {
        match self.token() {
            token @ OBJECT.. => (token % OBJECT) as usize,
            _ => self.index + 1,
        }
    }

    fn token(self) -> u32 {
        self.document.tokens[self.index]
    }
}

impl fmt::Display for Json<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind() {
            kind @ (Kind::Array | Kind::Object) => kind.fmt(f),
            _ => f.write_str(&excerpt(self.literal())),
        }
    }
}

impl Kind {
    pub(crate) const ALL: [Self; 6] =
        [Self::Null, Self::Boolean, Self::Number, Self::String, Self::Array, Self::Object];
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Null => "null",
            Self::Boolean => "a boolean",
            Self::Number => "a number",
            Self::String => "a string",
            Self::Array => "an array",
            Self::Object => "an object",
        })
    }
}
