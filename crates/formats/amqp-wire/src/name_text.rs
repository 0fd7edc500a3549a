//! Represents the names in methods as text, without losing a byte.
//!
//! RabbitMQ treats a routing key as bytes, and some programs use binary ids. Each byte that is not UTF-8 becomes one of
//! Unicode's last 128 characters, which are for private use. If a name contains such a character itself, each of the
//! character's bytes is replaced too. Different names therefore have different texts.

use std::borrow::Cow;

/// A byte from 0x80 to 0xff is represented by this code point plus its value.
const ESCAPE_BASE: u32 = 0x10_ff00;
/// First byte in the UTF-8 encoding of all these characters.
const ESCAPE_LEAD: u8 = 0xf4;

/// Returns the text for a name. An ordinary name is its own text.
pub fn text_of_name(name: &[u8]) -> String {
    if !name.contains(&ESCAPE_LEAD)
        && let Ok(text) = str::from_utf8(name)
    {
        return text.to_owned();
    }
    let escape =
        |byte: &u8| char::from_u32(ESCAPE_BASE + u32::from(*byte)).expect("at most the last character");
    let mut text = String::new();
    for chunk in name.utf8_chunks() {
        for letter in chunk.valid().chars() {
            match escaped_byte(letter) {
                None => text.push(letter),
                Some(_) => text.extend(letter.encode_utf8(&mut [0; 4]).as_bytes().iter().map(escape)),
            }
        }
        text.extend(chunk.invalid().iter().map(escape));
    }
    text
}

/// Returns the name for which [`text_of_name`] has returned this text.
pub fn name_of_text(text: &str) -> Cow<'_, [u8]> {
    if !text.as_bytes().contains(&ESCAPE_LEAD) {
        return text.as_bytes().into();
    }
    let mut name = Vec::new();
    for letter in text.chars() {
        match escaped_byte(letter) {
            Some(byte) => name.push(byte),
            None => name.extend(letter.encode_utf8(&mut [0; 4]).as_bytes()),
        }
    }
    name.into()
}

fn escaped_byte(letter: char) -> Option<u8> {
    u8::try_from(u32::from(letter).checked_sub(ESCAPE_BASE)?).ok().filter(|byte| !byte.is_ascii())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_name_comes_back_unchanged_and_an_ordinary_one_is_its_own_text() {
        let reserved = "\u{10ffff}\u{10ff7f}".as_bytes();
        for name in [b"".as_slice(), b"eu.\xff\xfe", b"\xf4", b"\xc3", reserved, &[reserved, b"\xff"].concat()]
        {
            assert_eq!(name_of_text(&text_of_name(name)), name);
        }
        assert_eq!(text_of_name("größe.😀".as_bytes()), "größe.😀");
    }
}
