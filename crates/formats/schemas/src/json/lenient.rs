//! What Confluent's parsers accept in a schema beyond JSON: comments, and keys that repeat.

use std::borrow::Cow;
use std::collections::HashMap;

use super::{Json, Kind, push_comma, push_key};

/// Replaces `//` and `/* */` with spaces, so that errors keep their lines and columns.
pub(super) fn without_comments(text: &str) -> Cow<'_, str> {
    let mut blanked = String::new();
    let (mut position, mut is_in_string) = (0, false);
    while let Some(&byte) = text.as_bytes().get(position) {
        let comment = if byte == b'/' && !is_in_string { comment_at(&text[position..]) } else { "" };
        if comment.is_empty() {
            is_in_string ^= byte == b'"';
            position += if byte == b'\\' && is_in_string { 2 } else { 1 };
        } else {
            blanked.push_str(&text[blanked.len()..position]);
            blanked.extend(comment.bytes().map(|byte| if byte == b'\n' { '\n' } else { ' ' }));
            position += comment.len();
        }
    }
    if blanked.is_empty() {
        return text.into();
    }
    blanked.push_str(&text[blanked.len()..]);
    blanked.into()
}

fn comment_at(text: &str) -> &str {
    let length = match text.as_bytes() {
        [b'/', b'/', ..] => text.find(['\n', '\r']).unwrap_or(text.len()),
        [b'/', b'*', ..] => text[2..].find("*/").map_or(text.len(), |inside| inside + 4),
        _ => 0,
    };
    &text[..length]
}

/// Of repeated keys, prints the last value in the place of the first, as Java, Python and JavaScript read them.
pub(super) fn print_with_distinct_keys(json: Json<'_>, out: &mut String) {
    match json.kind() {
        Kind::Array => {
            out.push('[');
            for item in json.items() {
                push_comma(out);
                print_with_distinct_keys(item, out);
            }
            out.push(']');
        }
        Kind::Object => {
            let mut last_values: HashMap<_, _> = json.members().collect();
            out.push('{');
            for (key, _) in json.members() {
                if let Some(value) = last_values.remove(&key) {
                    push_key(out, &key);
                    print_with_distinct_keys(value, out);
                }
            }
            out.push('}');
        }
        _ => out.push_str(json.literal()),
    }
}
