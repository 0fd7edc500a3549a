//! Reads and writes the text of well-formed JSON.

use std::borrow::Cow;
use std::iter;

use super::{Json, Kind, Number, check_syntax};
use crate::fault::Fault;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyOrder {
    AsWritten,
    Sorted,
}

/// Which spellings of a number are printed alike.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Numbers {
    AsWritten,
    /// Those with the same value.
    Exact,
    /// Also fractions that round to the same `f64`.
    Doubles,
}

impl Numbers {
    pub(crate) fn print(self, literal: &str, out: &mut String) {
        if self == Self::AsWritten {
            return out.push_str(literal);
        }
        let is_rounded = self == Self::Doubles && literal.contains(['.', 'e', 'E']);
        let double = literal.parse::<f64>().ok().filter(|double| is_rounded && double.is_finite());
        let rounded = double.map(|double| format!("{double:e}"));
        let number = Number::of_literal(rounded.as_deref().unwrap_or(literal));
        out.extend(number.is_negative.then_some('-'));
        out.extend(number.digits().map(|digit| char::from(b'0' + digit)));
        out.push_str(&format!("e{}", number.exponent));
    }
}

impl<'a> Json<'a> {
    /// Returns the value without whitespace or needless escapes. Numbers stay as they are written.
    pub(crate) fn to_text(self, order: KeyOrder) -> String {
        let mut text = String::new();
        self.print(order, &mut text);
        text
    }

    pub(crate) fn print(self, order: KeyOrder, out: &mut String) {
        self.print_with(order, Numbers::AsWritten, out);
    }

    /// Prints equal values alike. The result is only for comparing them, and is not JSON.
    pub(crate) fn print_value(self, numbers: Numbers, out: &mut String) {
        self.print_with(KeyOrder::Sorted, numbers, out);
    }

    fn print_with(self, order: KeyOrder, numbers: Numbers, out: &mut String) {
        match self.kind() {
            Kind::Array => {
                out.push('[');
                for item in self.items() {
                    push_comma(out);
                    item.print_with(order, numbers, out);
                }
                out.push(']');
            }
            Kind::Object => {
                out.push('{');
                for (key, value) in self.members_in(order) {
                    push_key(out, &key);
                    value.print_with(order, numbers, out);
                }
                out.push('}');
            }
            Kind::String => push_string(out, &unquote(self.literal())),
            Kind::Number => numbers.print(self.literal(), out),
            Kind::Null | Kind::Boolean => out.push_str(self.literal()),
        }
    }

    pub(crate) fn members_in(self, order: KeyOrder) -> Vec<(Cow<'a, str>, Self)> {
        let mut members: Vec<_> = self.members().collect();
        if order == KeyOrder::Sorted {
            members.sort_unstable_by(|left, right| left.0.cmp(&right.0));
        }
        members
    }
}

/// Returns JSON of any depth as one line, and changes nothing else.
pub(crate) fn without_whitespace(mut text: &str) -> Result<String, Fault> {
    check_syntax(text)?;
    let mut out = String::with_capacity(text.len());
    while let Some(stop) = text.bytes().position(|byte| byte == b'"' || byte <= b' ') {
        let string = if text[stop..].starts_with('"') { first_scalar(&text[stop..]) } else { "" };
        let (kept, rest) = text.split_at(stop + string.len());
        out.push_str(kept);
        text = rest.trim_ascii_start();
    }
    Ok(out + text)
}

/// Appends a comma, unless a container has just been opened.
pub(crate) fn push_comma(out: &mut String) {
    if !out.ends_with(['[', '{']) {
        out.push(',');
    }
}

pub(crate) fn push_key(out: &mut String, key: &str) {
    push_comma(out);
    push_string(out, key);
    out.push(':');
}

pub(crate) fn push_string(out: &mut String, text: &str) {
    out.push('"');
    text.chars().for_each(|character| push_escaped(out, character));
    out.push('"');
}

/// Escapes all control characters, also those that JSON allows, because terminals act on them.
pub(crate) fn push_escaped(out: &mut String, character: char) {
    match character {
        '"' => out.push_str("\\\""),
        '\\' => out.push_str("\\\\"),
        '\n' => out.push_str("\\n"),
        '\r' => out.push_str("\\r"),
        '\t' => out.push_str("\\t"),
        '\0'..='\u{1f}' | '\u{7f}'..='\u{9f}' => {
            out.push_str("\\u00");
            out.extend(char::from_digit(u32::from(character) / 16, 16));
            out.extend(char::from_digit(u32::from(character) % 16, 16));
        }
        _ => out.push(character),
    }
}

/// Returns the scalar with which a text starts.
pub(super) fn first_scalar(text: &str) -> &str {
    let bytes = text.as_bytes();
    let mut end = 1;
    if bytes[0] == b'"' {
        while bytes[end] != b'"' {
            end += if bytes[end] == b'\\' { 2 } else { 1 };
        }
        return &text[..=end];
    }
    while end < bytes.len() && !matches!(bytes[end], b',' | b']' | b'}' | ..=b' ') {
        end += 1;
    }
    &text[..end]
}

/// Half a surrogate pair, which JavaScript writes for a truncated emoji, becomes U+FFFD.
pub(super) fn unquote(literal: &str) -> Cow<'_, str> {
    let mut rest = &literal[1..literal.len() - 1];
    if !rest.contains('\\') {
        return rest.into();
    }
    let mut text = String::with_capacity(rest.len());
    while let Some(escape) = rest.find('\\') {
        text.push_str(&rest[..escape]);
        rest = &rest[escape..];
        let units = iter::from_fn(|| take_escape(&mut rest));
        text.extend(char::decode_utf16(units).map(|decoded| decoded.unwrap_or(char::REPLACEMENT_CHARACTER)));
    }
    (text + rest).into()
}

fn take_escape(text: &mut &str) -> Option<u16> {
    let letter = text.strip_prefix('\\')?.as_bytes()[0];
    let (escape, rest) = text.split_at(if letter == b'u' { 6 } else { 2 });
    *text = rest;
    Some(match letter {
        b'u' => u16::from_str_radix(&escape[2..], 16).ok()?,
        b'b' => 0x08,
        b't' => 0x09,
        b'n' => 0x0a,
        b'f' => 0x0c,
        b'r' => 0x0d,
        _ => letter.into(),
    })
}
