//! Escapes control characters in user-supplied text before it is printed to a terminal.
//!
//! Names and keys can contain control sequences that move the cursor, change colors or reverse the direction
//! of the text. Control characters are therefore printed as escapes such as `\u{1b}`. JSON output keeps them
//! unchanged.

use std::borrow::Cow;

/// Escapes all control characters, including newlines and tabs.
pub fn escaped(text: &str) -> Cow<'_, str> {
    escape(text, |_| false)
}

/// Escapes control characters except newlines and tabs.
pub fn escaped_lines(text: &str) -> Cow<'_, str> {
    escape(text, |c| matches!(c, '\n' | '\t'))
}

/// Like [`escaped_lines`], but for bytes that might not be valid UTF-8.
pub fn escaped_bytes(bytes: &[u8]) -> Cow<'_, [u8]> {
    if let Ok(text) = std::str::from_utf8(bytes) {
        return match escaped_lines(text) {
            Cow::Borrowed(_) => Cow::Borrowed(bytes),
            Cow::Owned(text) => Cow::Owned(text.into_bytes()),
        };
    }
    let mut shown = String::new();
    for chunk in bytes.utf8_chunks() {
        shown.push_str(&escaped_lines(chunk.valid()));
        chunk.invalid().iter().for_each(|byte| shown.push_str(&format!("\\x{byte:02x}")));
    }
    Cow::Owned(shown.into_bytes())
}

fn escape(text: &str, is_kept: fn(char) -> bool) -> Cow<'_, str> {
    let is_plain = |c: char| is_kept(c) || !(c.is_control() || is_direction_control(c));
    if text.chars().all(is_plain) {
        return Cow::Borrowed(text);
    }
    let shown = |c: char| if is_plain(c) { c.to_string() } else { c.escape_default().to_string() };
    Cow::Owned(text.chars().map(shown).collect())
}

/// Returns whether the character changes the text direction.
fn is_direction_control(c: char) -> bool {
    matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_control_characters_are_escaped() {
        for (text, shown) in [
            ("billing é 🦀", "billing é 🦀"),
            ("a\u{1b}[31mb\u{7}", "a\\u{1b}[31mb\\u{7}"),
            ("a\nb\tc\r", "a\\nb\\tc\\r"),
            ("\u{9b}2J\u{202e}", "\\u{9b}2J\\u{202e}"),
        ] {
            assert_eq!(escaped(text), shown);
        }
        assert_eq!(escaped_lines("a\nb\tc\r\u{1b}"), "a\nb\tc\\r\\u{1b}");
        assert_eq!(*escaped_bytes("é\n".as_bytes()), *"é\n".as_bytes());
        assert_eq!(*escaped_bytes(b"a\xff\x1b\n"), *b"a\\xff\\u{1b}\n");
    }
}
