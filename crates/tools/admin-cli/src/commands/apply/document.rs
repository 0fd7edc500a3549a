//! A TOML file whose values know their lines, and which collects all its problems.

use std::cell::RefCell;
use std::fmt;
use std::sync::Arc;

use highwater_types::topic_config::nearest;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::problems::{Place, Problem};

/// Only a piece with one huge object is this large. It leaves room for a user with all rules that a cluster can have.
const PIECE_BYTES_MAX: usize = 1 << 20;

pub(super) struct Document {
    file: Arc<String>,
    /// Byte positions at which the lines end.
    line_ends: Vec<usize>,
    /// See [`Piece::lines`](super::pieces::Piece::lines).
    lines: Vec<usize>,
    problems: RefCell<Vec<Problem>>,
}

impl Document {
    pub(super) fn new(file: Arc<String>, bytes: &[u8], lines: Vec<usize>) -> Self {
        let line_ends = (0..).zip(bytes).filter(|(_, byte)| **byte == b'\n').map(|(end, _)| end).collect();
        Self { file, line_ends, lines, problems: RefCell::default() }
    }

    /// Returns `None` after any syntax error, because the rest may then have been misread.
    pub(super) fn parse<'t>(&self, text: &'t str) -> Option<Spanned<DeValue<'t>>> {
        if text.len() > PIECE_BYTES_MAX {
            let message = format!(
                "a single object has more than {} MiB: close its bracket, or give each object a line of its own below a \
                 header such as [topics]",
                PIECE_BYTES_MAX >> 20
            );
            // The middle of the piece is within that value, which its first lines need not be.
            self.reject(text.len() / 2, message);
            return None;
        }
        let (table, errors) = DeTable::parse_recoverable(text);
        for error in &errors {
            self.reject(error.span().unwrap_or_default().start, error.message().to_owned());
        }
        errors.is_empty().then(|| Spanned::new(0..0, DeValue::Table(table.into_inner())))
    }

    pub(super) fn root<'a>(&'a self, value: &'a Spanned<DeValue<'a>>) -> Field<'a> {
        Field { document: self, key: "", position: 0, value: value.get_ref() }
    }

    pub(super) fn problem_count(&self) -> usize {
        self.problems.borrow().len()
    }

    pub(super) fn into_problems(self) -> Vec<Problem> {
        self.problems.into_inner()
    }

    fn place(&self, position: usize) -> Place {
        let index = self.line_ends.partition_point(|end| *end < position);
        let line = self.lines.get(index).or(self.lines.last()).copied().unwrap_or(index + 1);
        Place { file: Arc::clone(&self.file), line }
    }

    fn reject(&self, position: usize, message: String) {
        self.problems.borrow_mut().push(Problem { place: self.place(position), message });
    }
}

/// A key with its value. A method that returns nothing has noted why.
#[derive(Clone, Copy)]
pub(super) struct Field<'a> {
    pub(super) document: &'a Document,
    pub(super) key: &'a str,
    position: usize,
    value: &'a DeValue<'a>,
}

impl<'a> Field<'a> {
    pub(super) fn place(self) -> Place {
        self.document.place(self.position)
    }

    pub(super) fn reject<T>(self, message: impl fmt::Display) -> Option<T> {
        self.document.reject(self.position, message.to_string());
        None
    }

    pub(super) fn with_key(self, key: &'a str) -> Self {
        Self { key, ..self }
    }

    pub(super) fn is_table(self) -> bool {
        self.value.is_table()
    }

    /// Returns all entries of a table.
    pub(super) fn entries(self) -> Vec<Self> {
        let table =
            self.value.as_table().or_else(|| self.reject(format!("{} must be a table, as in {{ }}", self.key)));
        let entries = table.into_iter().flatten();
        entries
            .map(|(key, value)| Self {
                key: key.get_ref(),
                position: key.span().start,
                value: value.get_ref(),
                ..self
            })
            .collect()
    }

    /// Returns the entry for each known key, and rejects all others.
    pub(super) fn keys<const N: usize>(self, known: [&'static str; N]) -> [Option<Self>; N] {
        let mut found = [None; N];
        for entry in self.entries() {
            if let Some(index) = known.iter().position(|key| *key == entry.key) {
                found[index] = Some(entry);
                continue;
            }
            let advice = nearest(entry.key, known.into_iter()).map_or_else(
                || format!("expected one of {}", known.join(", ")),
                |key| format!("did you mean {key}?"),
            );
            // TOML reads `topics.shop.orders` as a table within the topic `shop`.
            let quotes =
                if entry.is_table() && !self.key.is_empty() { " (a name with a dot needs quotes)" } else { "" };
            entry.reject::<()>(format!("unknown key {}{quotes}; {advice}", entry.key));
        }
        found
    }

    pub(super) fn elements(self) -> Vec<Self> {
        let array =
            self.value.as_array().or_else(|| self.reject(format!("{} must be a list, as in [ ]", self.key)));
        array
            .into_iter()
            .flatten()
            .map(|value| Self { position: value.span().start, value: value.get_ref(), ..self })
            .collect()
    }

    /// Returns a string, a number or a boolean as a flag would have it.
    pub(super) fn text(self) -> Option<String> {
        match self.value {
            DeValue::String(text) => Some(text.to_string()),
            DeValue::Boolean(switch) => Some(switch.to_string()),
            DeValue::Float(number) => Some(number.as_str().to_owned()),
            DeValue::Integer(number) => Some(
                i128::from_str_radix(number.as_str(), number.radix())
                    .map_or_else(|_| number.as_str().to_owned(), |number| number.to_string()),
            ),
            _ => self.reject(format!("{} must be a single value", self.key)),
        }
    }

    /// `takes` describes the texts that `parse` accepts.
    pub(super) fn parse<T>(self, takes: &str, parse: impl FnOnce(&str) -> Option<T>) -> Option<T> {
        let text = self.text()?;
        parse(&text).or_else(|| self.reject(format!("{} takes {takes}, not \"{text}\"", self.key)))
    }

    pub(super) fn switch(self) -> Option<bool> {
        self.parse("true or false", |text| text.parse().ok())
    }
}
