//! Regular expressions for names, as in RabbitMQ's policies and permissions.
//!
//! Most are little more than a name, such as `^orders\.` or `^Sales.Billing$`, and an installation can have one for each
//! queue. These are compared directly, because a compiled expression takes kilobytes.

mod pcre;

use std::fmt;
use std::sync::Arc;

use fancy_regex::{Regex, RegexBuilder};
use highwater_types::limits::{
    NAME_PATTERN_BACKTRACKS_MAX, NAME_PATTERN_BYTES_MAX, NAME_PATTERN_COMPILED_BYTES_MAX,
};

use crate::error::RoutingError;
use crate::prefix_search::ANY;
use crate::routing::check_bytes;

/// Characters that stand for themselves only after a backslash.
const SPECIAL: &str = r"\.+*?()|[]{}^$";

/// A regular expression that can match anywhere in a name. The empty one matches every name. Clones are cheap.
#[derive(Clone)]
pub struct Pattern(Arc<Parsed>);

struct Parsed {
    text: String,
    prefix: String,
    matcher: Matcher,
}

enum Matcher {
    /// A fixed number of characters, in which `None` stands for a dot.
    Plain {
        characters: Vec<Option<char>>,
        at_start: bool,
        at_end: bool,
    },
    Compiled(Box<Regex>),
    Translated(Box<Regex>),
}

impl Pattern {
    /// Parses an expression. Lookaround and backreferences are allowed.
    ///
    /// # Errors
    /// Returns an error if the expression is invalid or too large.
    pub fn new(text: &str) -> Result<Self, RoutingError> {
        check_bytes("regular expression", text.len(), NAME_PATTERN_BYTES_MAX)?;
        let at_start = text.starts_with('^');
        let (mut characters, mut rest) = (Vec::new(), &text[usize::from(at_start)..]);
        while let Some((character, after)) = split_character(rest) {
            characters.push(character);
            rest = after;
        }
        let is_plain = matches!(rest, "" | "$" | ".*");
        // An alternative can start with anything. After a comment, a quantifier can still refer to the last character.
        let required = match (at_start && !rest.contains('|'), is_plain) {
            (false, _) => 0,
            (true, true) => characters.len(),
            (true, false) => characters.len().saturating_sub(1),
        };
        let prefix = characters[..required].iter().map(|character| character.unwrap_or(ANY)).collect();
        let matcher = match is_plain {
            true => Matcher::Plain { characters, at_start, at_end: rest == "$" },
            // Stored patterns must keep their meaning, so only those are translated that do not compile otherwise.
            false => match compile(text) {
                Ok(regex) => Matcher::Compiled(Box::new(regex)),
                Err(error) => {
                    let regex = pcre::translate(text).and_then(|translated| compile(&translated).ok());
                    Matcher::Translated(Box::new(regex.ok_or(error)?))
                }
            },
        };
        Ok(Self(Arc::new(Parsed { text: text.to_owned(), prefix, matcher })))
    }

    /// Returns an expression that matches a text literally.
    pub fn escape(text: &str) -> String {
        let mut escaped = String::new();
        for character in text.chars() {
            if SPECIAL.contains(character) {
                escaped.push('\\');
            }
            escaped.push(character);
        }
        escaped
    }

    /// Returns the expression as it was given.
    pub fn as_str(&self) -> &str {
        &self.0.text
    }

    /// Returns whether the expression compiles only after a translation from PCRE. Nodes of version 0.4.0 cannot decode
    /// metadata that contains such a pattern.
    pub fn is_translated(&self) -> bool {
        matches!(self.0.matcher, Matcher::Translated(_))
    }

    /// Returns whether a name matches, or `None` if finding out takes too many steps. All nodes get the same result.
    pub fn matches(&self, name: &str) -> Option<bool> {
        let (characters, at_start, at_end) = match &self.0.matcher {
            Matcher::Compiled(regex) | Matcher::Translated(regex) => return regex.is_match(name).ok(),
            Matcher::Plain { characters, at_start, at_end } => (characters, *at_start, *at_end),
        };
        let matches_from = |rest: &str| {
            let mut rest = rest.chars();
            let is_next = |wanted: &Option<char>| {
                rest.next().is_some_and(|next| wanted.map_or(next != '\n', |wanted| wanted == next))
            };
            characters.iter().all(is_next) && (!at_end || rest.next().is_none())
        };
        Some(if at_start {
            matches_from(name)
        } else {
            (0..=name.len()).filter_map(|at| name.get(at..)).any(matches_from)
        })
    }

    /// Returns a text with which every matching name starts. It can contain [`ANY`].
    pub(crate) fn prefix(&self) -> &str {
        &self.0.prefix
    }
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.as_str() == other.as_str()
    }
}

impl Eq for Pattern {}

impl fmt::Debug for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.as_str().fmt(f)
    }
}

/// Splits off the first element of an expression, if it matches exactly one character.
fn split_character(text: &str) -> Option<(Option<char>, &str)> {
    let mut rest = text.chars();
    let character = match rest.next()? {
        '.' => None,
        '\\' => Some(rest.next().filter(|next| SPECIAL.contains(*next) || *next == '-')?),
        special if SPECIAL.contains(special) => return None,
        literal => Some(literal),
    };
    (!rest.as_str().starts_with(['*', '+', '?', '{'])).then_some((character, rest.as_str()))
}

fn compile(text: &str) -> Result<Regex, RoutingError> {
    RegexBuilder::new(text)
        .backtrack_limit(NAME_PATTERN_BACKTRACKS_MAX)
        .delegate_size_limit(NAME_PATTERN_COMPILED_BYTES_MAX)
        .build()
        .map_err(|error| RoutingError::InvalidPattern { pattern: text.to_owned(), reason: error.to_string() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expressions_that_only_pcre_accepts_match_as_they_do_there() {
        for (text, matching, other) in [
            (r"^[\w-.]+$", "a-b.c_1", "a/b"),
            (r"^[\w\-]{1,255}$", "a-b", "a.b"),
            (r"^\w{1,255}\.\d{1,255}$", "a.1", "a.b"),
            (r"^[.-\d]+$", "1-.", "/"),
            (r"^(?!amq\.)[^\s-_a-c]+$", "d.e", "b"),
            (r"^[]\d-[:upper:]&&-]+$", "]1-A&", "a"),
            (r"^[\p{L}-.]+$", "a-.", "1"),
            (r"^[a[]\\w$", r"[\w", "ab"),
            (r"^\Qa.[\E\d", "a.[1", "ab[1"),
        ] {
            let pattern = Pattern::new(text).expect(text);
            assert!(pattern.is_translated(), "{text}");
            assert_eq!(
                [matching, other].map(|name| pattern.matches(name)),
                [Some(true), Some(false)],
                "{text}"
            );
        }
        for text in [r"[\w-.", r"[\w-.]\", "[z-a]", "[]", "("] {
            assert!(Pattern::new(text).is_err(), "{text}");
        }
        assert_eq!(Pattern::new(r"^\w+$").expect("it compiles").matches("ä"), Some(true), "as in 0.4.0");
    }

    proptest::proptest! {
        #[test]
        fn shortcuts_agree_with_the_compiled_expression(
            text in r"\^?(a|ä|\.|\\\.){0,3}(\*|\?|\|a|\(a\)|\.\*|\{0\})?\$?",
            names in proptest::collection::vec("[aä.\n]{0,4}", 30),
        ) {
            let Ok(compiled) = compile(&text) else { return Ok(()) };
            let pattern = Pattern::new(&text).expect("it compiles");
            for name in names {
                assert_eq!(pattern.matches(&name), compiled.is_match(name.as_str()).ok(), "{name:?}");
                let mut rest = name.chars();
                let has_prefix = pattern.prefix().chars().all(|wanted| rest.next().is_some_and(|next| [next, ANY].contains(&wanted)));
                assert!(pattern.matches(&name) == Some(false) || has_prefix, "{name:?}");
            }
        }
    }
}
