//! Looks at JSON without building a tree of it, which can take a hundred times the text's size. Checks nothing: for a
//! text that is not JSON, the results mean nothing, but no function panics.

use std::borrow::Cow;

use serde_json::Deserializer;

/// Returns the brackets, commas, colons and scalars of a text, each with its position.
pub fn tokens(json: &[u8]) -> impl Iterator<Item = (usize, &[u8])> {
    let mut end = 0;
    std::iter::from_fn(move || {
        let start = json.len() - json[end..].trim_ascii_start().len();
        end = start + token_len(&json[start..]);
        (start < end).then(|| (start, &json[start..end]))
    })
}

/// Returns the length of the token with which a text starts.
pub(crate) fn token_len(json: &[u8]) -> usize {
    let is_punctuation = |byte: &u8| matches!(byte, b',' | b':' | b'[' | b'{' | b']' | b'}');
    match json.first() {
        Some(b'"') => {
            let mut last = 1;
            while let Some(byte) = json.get(last).filter(|byte| **byte != b'"') {
                last += if *byte == b'\\' { 2 } else { 1 };
            }
            json.len().min(last + 1)
        }
        Some(byte) if is_punctuation(byte) => 1,
        _ => {
            let is_end = |byte: &u8| is_punctuation(byte) || byte.is_ascii_whitespace() || *byte == b'"';
            json.iter().position(is_end).unwrap_or(json.len())
        }
    }
}

/// Each nested value follows a comma or an opening bracket.
pub fn count_values(json: &[u8]) -> usize {
    punctuation(json).filter(|(_, byte)| matches!(byte, b',' | b'[' | b'{')).count()
}

/// Returns the commas and brackets that are not in a string, with their positions.
pub fn punctuation(json: &[u8]) -> impl Iterator<Item = (usize, u8)> {
    let starts = tokens(json).map(|(position, token)| (position, token[0]));
    starts.filter(|(_, byte)| matches!(byte, b',' | b'[' | b'{' | b']' | b'}'))
}

/// Leaves out the whitespace that is not in a string.
pub fn without_spaces(json: &[u8]) -> impl Iterator<Item = u8> {
    tokens(json).flat_map(|(_, token)| token).copied()
}

/// Returns the items of an array, or the members of an object. The text must begin with its bracket.
pub fn items(json: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut depth = 0_usize;
    let mut start = 1;
    let items = punctuation(json).filter_map(move |(position, byte)| {
        let ends_item = depth == 1 && matches!(byte, b',' | b']' | b'}');
        depth = (depth + usize::from(matches!(byte, b'[' | b'{')))
            .saturating_sub(matches!(byte, b']' | b'}').into());
        ends_item.then(|| json[std::mem::replace(&mut start, position + 1)..position].trim_ascii())
    });
    items.filter(|item| !item.is_empty())
}

/// Returns the names and values of an object, also those whose name repeats.
pub fn members(json: &[u8]) -> impl Iterator<Item = (String, &[u8])> {
    items(json).filter_map(|member| {
        let mut names = Deserializer::from_slice(member).into_iter::<String>();
        let name = names.next()?.ok()?;
        Some((name, member[names.byte_offset()..].trim_ascii().strip_prefix(b":")?.trim_ascii()))
    })
}

/// Replaces the escapes of JSON's strings anywhere in a text. Other backslashes stay.
pub fn unescaped(text: &[u8]) -> Cow<'_, [u8]> {
    if !text.contains(&b'\\') {
        return Cow::Borrowed(text);
    }
    let mut plain = Vec::with_capacity(text.len());
    let mut rest = text;
    while let Some(backslash) = rest.iter().position(|byte| *byte == b'\\') {
        plain.extend_from_slice(&rest[..backslash]);
        let (character, length) = escape(&rest[backslash..]).unwrap_or(('\\', 1));
        plain.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
        rest = &rest[backslash + length..];
    }
    plain.extend_from_slice(rest);
    if plain.len() == text.len() { Cow::Borrowed(text) } else { Cow::Owned(plain) }
}

/// Returns the character for which the start of a text stands, and the length of that escape.
pub(crate) fn escape(text: &[u8]) -> Option<(char, usize)> {
    const UNIT_BYTES: usize = r"\u0000".len();
    let unit = |number: usize| {
        let digits = text.get(number * UNIT_BYTES..(number + 1) * UNIT_BYTES)?.strip_prefix(br"\u")?;
        digits.iter().try_fold(0_u16, |unit, digit| Some(unit << 4 | char::from(*digit).to_digit(16)? as u16))
    };
    let character = match *text.get(1)? {
        b'u' => {
            let character = char::decode_utf16((0..2).map_while(unit)).next()?.ok()?;
            return Some((character, character.len_utf16() * UNIT_BYTES));
        }
        byte @ (b'"' | b'\\' | b'/') => byte.into(),
        b'b' => '\u{8}',
        b'f' => '\u{c}',
        b'n' => '\n',
        b'r' => '\r',
        b't' => '\t',
        _ => return None,
    };
    Some((character, 2))
}
