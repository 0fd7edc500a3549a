//! Reads and writes the text of well-formed JSON.

use std::borrow::Cow;

use super::{Json, Kind, Number, check_syntax};
use crate::fault::Fault;
use crate::json_text::{escape, token_len, tokens};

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
pub(crate) fn without_whitespace(text: &str) -> Result<String, Fault> {
    check_syntax(text)?;
    let mut out = String::with_capacity(text.len());
    out.extend(tokens(text.as_bytes()).map(|(start, token)| &text[start..start + token.len()]));
    Ok(out)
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
    &text[..token_len(text.as_bytes())]
}

/// Half a surrogate pair, which JavaScript writes for a truncated emoji, becomes U+FFFD.
pub(super) fn unquote(literal: &str) -> Cow<'_, str> {
    let mut rest = &literal[1..literal.len() - 1];
    if !rest.contains('\\') {
        return rest.into();
    }
    let mut text = String::with_capacity(rest.len());
    while let Some(backslash) = rest.find('\\') {
        text.push_str(&rest[..backslash]);
        let half_a_pair = (char::REPLACEMENT_CHARACTER, r"\ud83e".len());
        let (character, length) = escape(&rest.as_bytes()[backslash..]).unwrap_or(half_a_pair);
        text.push(character);
        rest = &rest[backslash + length..];
    }
    (text + rest).into()
}
