//! Prepares the text of a `.proto` file for the parser, and refuses what would cost it too much stack or memory.
//!
//! The prepared text has the same lines. Its comments are blank and its strings are ASCII, because the parser's lexer
//! calls itself for each other character unless it is optimized.

use super::declarations::{NAME_BYTES_MAX, NESTING_MAX, TOO_DEEP, TOO_LONG_NAME};
use super::file::NO_EDITIONS;
use super::invalid;
use crate::error::SchemaError;

/// Words and symbols in one file, enough for 10,000 fields. The parser keeps up to 700 bytes for each.
const TOKENS_MAX: usize = 65_000;
/// The parser stores the path to each token. This many levels take as much memory as the token itself.
const LEVELS_PER_TOKEN: usize = 8;
/// Each dot in an option's name nests its value. With [`NESTING_MAX`], that stays below the 100 levels that prost reads.
const DOTS_MAX: usize = 48;

/// A text that is safe to parse.
#[derive(Default)]
pub(super) struct Source {
    pub(super) text: String,
    /// Confluent's tools write options such as `(confluent.field_meta)` without importing them.
    pub(super) has_confluent_options: bool,
    tokens: usize,
    depth: usize,
    /// The dots in the current name.
    dots: usize,
    /// Whether the current statement is `extensions`.
    is_in_ranges: bool,
    /// Where its options start in `text`, and the depth outside of them.
    range_options: Option<(usize, usize)>,
}

impl Source {
    pub(super) fn prepare(mut rest: &str) -> Result<Self, SchemaError> {
        let mut source = Self::default();
        while let Some(first) = rest.chars().next() {
            let length = match first {
                '#' | '/' if first == '#' || rest.starts_with("//") => {
                    source.blank(rest.split('\n').next().unwrap_or(rest))
                }
                '/' if rest.starts_with("/*") => {
                    let inside =
                        rest[2..].find("*/").ok_or_else(|| source.error("this comment does not end"))?;
                    source.blank(&rest[..inside + 4])
                }
                '"' | '\'' => source.string(rest)?,
                _ if first.is_ascii_whitespace() => source.blank(&rest[..1]),
                _ if is_in_word(first) => source.word(rest)?,
                _ => source.symbol(first, rest)?,
            };
            rest = &rest[length..];
        }
        if source.tokens == 0 {
            return Err(source.error("the schema is empty"));
        }
        Ok(source)
    }

    fn blank(&mut self, text: &str) -> usize {
        self.text.extend(text.chars().map(|each| if each == '\n' { '\n' } else { ' ' }));
        text.len()
    }

    /// Copies the string at the start of `rest`, and returns its length.
    fn string(&mut self, rest: &str) -> Result<usize, SchemaError> {
        self.count(1)?;
        let mut is_escaped = false;
        for (index, byte) in rest.bytes().enumerate() {
            match byte {
                b'\n' => break,
                0 | 0x80.. if is_escaped => return Err(self.error("invalid string escape")),
                // Java prints `\0` as that character.
                0 | 0x80.. => self.text.extend(byte.escape_ascii().map(char::from)),
                _ => self.text.push(char::from(byte)),
            }
            if is_escaped {
                // The parser collects an error for each invalid escape.
                self.count(1)?;
            } else if index > 0 && byte == rest.as_bytes()[0] {
                return Ok(index + 1);
            }
            is_escaped = byte == b'\\' && !is_escaped;
        }
        Err(self.error("a string does not end on its line"))
    }

    /// Copies the name or the number at the start of `rest`, and returns its length.
    fn word(&mut self, rest: &str) -> Result<usize, SchemaError> {
        let is_number = rest.starts_with(|first: char| first.is_ascii_digit());
        let word = rest.split(|each| !(is_in_word(each) || is_number && each == '.')).next().unwrap_or(rest);
        match word {
            "edition" if self.tokens == 0 => return Err(self.error(NO_EDITIONS)),
            "extensions" => self.is_in_ranges = true,
            _ if word.len() > NAME_BYTES_MAX => return Err(TOO_LONG_NAME),
            _ => {}
        }
        // The parser writes out all digits of `1e308`.
        let is_float = is_number && word.contains(|each: char| !each.is_ascii_digit());
        self.count(if is_float { 2 * word.len() } else { 1 })?;
        self.text.push_str(word);
        Ok(word.len())
    }

    fn symbol(&mut self, symbol: char, rest: &str) -> Result<usize, SchemaError> {
        self.count(1)?;
        self.depth = match symbol {
            '{' | '[' | '<' if self.depth == NESTING_MAX => return Err(TOO_DEEP),
            '{' | '[' | '<' => self.depth + 1,
            '}' | ']' | '>' => self.depth.saturating_sub(1),
            _ => self.depth,
        };
        self.dots = match symbol {
            '.' if self.dots == DOTS_MAX => {
                return Err(SchemaError::TooLarge { what: "dots in a name", max: DOTS_MAX });
            }
            '.' => self.dots + 1,
            '(' | ')' => self.dots,
            _ => 0,
        };
        if symbol == '[' && self.is_in_ranges && !self.text.trim_end().ends_with("extensions") {
            self.range_options.get_or_insert((self.text.len(), self.depth - 1));
        }
        self.is_in_ranges &= [',', '-'].contains(&symbol);
        self.text.push(symbol);
        // No text keeps the options of a range. The parser would refuse some, and copy others for each range.
        if let Some((start, _)) = self.range_options.take_if(|(_, depth)| *depth == self.depth) {
            let options = self.text.split_off(start);
            self.blank(&options);
        }
        if let Some(name) = rest.strip_prefix("(confluent.")
            && name.split(|each| !is_in_word(each)).next().is_some_and(|name| name.ends_with("_meta"))
        {
            // Without the dot, a package such as `io.confluent.examples` would hide the option.
            self.text.push('.');
            self.has_confluent_options = true;
        }
        Ok(symbol.len_utf8())
    }

    fn count(&mut self, tokens: usize) -> Result<(), SchemaError> {
        self.tokens += tokens + self.depth / LEVELS_PER_TOKEN;
        if self.tokens > TOKENS_MAX {
            return Err(SchemaError::TooLarge { what: "words and symbols in one file", max: TOKENS_MAX });
        }
        Ok(())
    }

    fn error(&self, reason: &str) -> SchemaError {
        let line = self.text.split('\n').count();
        let column = self.text.rsplit('\n').next().map_or(0, str::len) + 1;
        invalid(&format!("line {line}, column {column}"), reason)
    }
}

pub(super) fn is_in_word(character: char) -> bool {
    character.is_ascii_alphanumeric() || character == '_'
}
