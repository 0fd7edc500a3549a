//! Translates an expression from PCRE, which RabbitMQ uses, to the syntax of our library.
//!
//! | PCRE | our library |
//! | --- | --- |
//! | `\w`, `\d` and `\s` cover ASCII | they cover Unicode, so `\w{1,255}` takes many megabytes |
//! | in a class, `-` beside one of these is a character | it is an invalid range |
//! | in a class, `[`, `&&`, `~~` and `--` are characters | they combine sets |
//! | `\Q` and `\E` enclose a literal text | they are unknown |
//!
//! All nodes must get the same result, so a change here needs a new feature level.

use super::Pattern;

const SHORTHANDS: [(&str, &str); 6] = [
    (r"\w", "[:word:]"),
    (r"\W", "[:^word:]"),
    (r"\d", "[:digit:]"),
    (r"\D", "[:^digit:]"),
    (r"\s", "[:space:]"),
    (r"\S", "[:^space:]"),
];

/// Returns `None` if the expression ends within a class or an escape.
pub(super) fn translate(mut rest: &str) -> Option<String> {
    let mut translated = String::new();
    while !rest.is_empty() {
        let (part, after) = if let Some(quoted) = rest.strip_prefix(r"\Q") {
            let (literal, after) = quoted.split_once(r"\E").unwrap_or((quoted, ""));
            (Pattern::escape(literal), after)
        } else if let Some(members) = rest.strip_prefix('[') {
            split_class(members)?
        } else if let Some((set, after)) = split_set(rest) {
            (format!("[{set}]"), after)
        } else {
            split_token(rest).map(|(token, after)| (token.to_owned(), after))?
        };
        translated.push_str(&part);
        rest = after;
    }
    Some(translated)
}

/// `text` begins after the opening bracket. The first member can be a closing one.
fn split_class(text: &str) -> Option<(String, &str)> {
    let (opening, mut rest) = text.strip_prefix('^').map_or(("[", text), |rest| ("[^", rest));
    let mut class = opening.to_owned();
    loop {
        if let Some((set, after)) = split_set(rest) {
            class.push_str(set);
            rest = after;
        } else {
            rest = copy_member(rest, &mut class)?;
            if let Some(end) =
                rest.strip_prefix('-').filter(|end| !end.starts_with(']') && split_set(end).is_none())
            {
                class.push('-');
                rest = copy_member(end, &mut class)?;
            }
        }
        if let Some(after) = rest.strip_prefix(']') {
            return Some((class + "]", after));
        }
    }
}

/// Adds the first character to a class, and returns the rest.
fn copy_member<'a>(text: &'a str, class: &mut String) -> Option<&'a str> {
    let (token, after) = split_token(text)?;
    if matches!(token, "[" | "]" | "-" | "&" | "~") {
        class.push('\\');
    }
    class.push_str(token);
    Some(after)
}

/// Splits off a named set of characters, in the form that it has within a class.
fn split_set(text: &str) -> Option<(&str, &str)> {
    for (opening, closing) in [("[:", ":]"), (r"\p{", "}"), (r"\P{", "}")] {
        if let Some(name) = text.strip_prefix(opening) {
            let after = name.trim_start_matches(|next: char| next.is_ascii_alphabetic() || next == '^');
            return Some(text.split_at(text.len() - after.strip_prefix(closing)?.len()));
        }
    }
    SHORTHANDS.into_iter().find_map(|(shorthand, set)| Some((set, text.strip_prefix(shorthand)?)))
}

/// Splits off one character, with its backslash if it has one.
fn split_token(text: &str) -> Option<(&str, &str)> {
    let start = usize::from(text.starts_with('\\'));
    Some(text.split_at(start + text[start..].chars().next()?.len_utf8()))
}
