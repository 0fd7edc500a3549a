//! Looks at JSON without building a tree of it, which can take a hundred times the text's size. Checks nothing: for a
//! text that is not JSON, the results mean nothing, but no function panics.

use std::borrow::Cow;

use serde_json::Deserializer;

/// Each nested value follows a comma or an opening bracket.
pub(crate) fn count_values(json: &[u8]) -> usize {
    punctuation(json).filter(|(_, byte)| matches!(byte, b',' | b'[' | b'{')).count()
}

/// Returns the commas and brackets that are not in a string, with their positions.
pub(crate) fn punctuation(json: &[u8]) -> impl Iterator<Item = (usize, u8)> {
    let mut is_in_string = false;
    let mut is_escaped = false;
    json.iter().copied().enumerate().filter(move |&(_, byte)| {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => is_in_string = !is_in_string,
            b',' | b'[' | b'{' | b']' | b'}' => return !is_in_string,
            _ => {}
        }
        false
    })
}

/// Leaves out the whitespace that is not in a string.
pub(crate) fn without_spaces(json: &[u8]) -> impl Iterator<Item = u8> {
    let mut is_in_string = false;
    let mut is_escaped = false;
    json.iter().copied().filter(move |&byte| {
        is_in_string ^= byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        is_in_string || !byte.is_ascii_whitespace()
    })
}

/// Returns the items of an array, or the members of an object. The text must begin with its bracket.
pub(crate) fn items(json: &[u8]) -> impl Iterator<Item = &[u8]> {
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
pub(crate) fn members(json: &[u8]) -> impl Iterator<Item = (String, &[u8])> {
    items(json).filter_map(|member| {
        let mut names = Deserializer::from_slice(member).into_iter::<String>();
        let name = names.next()?.ok()?;
        Some((name, member[names.byte_offset()..].trim_ascii().strip_prefix(b":")?.trim_ascii()))
    })
}

/// Replaces the escapes of JSON's strings anywhere in a text. Other backslashes stay.
pub(crate) fn unescaped(text: &[u8]) -> Cow<'_, [u8]> {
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
fn escape(text: &[u8]) -> Option<(char, usize)> {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_within_a_string_counts_as_one_value() {
        assert_eq!(count_values(br#"["{\"a\":[1,2]}\\", 3]"#), 2);
    }

    #[test]
    fn escapes_become_their_characters_and_other_backslashes_stay() {
        let text = br#"M\u00FCller \ud83e\udd80 a\/b \"c\" \\n C:\dir \ud83e \u12 \"#;
        assert_eq!(*unescaped(text), *r#"Müller 🦀 a/b "c" \n C:\dir \ud83e \u12 \"#.as_bytes());
    }
}
