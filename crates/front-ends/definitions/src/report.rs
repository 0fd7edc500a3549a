//! What an import did, or would do.

use std::collections::BTreeMap;

use crate::key::Kind;
use crate::problems::{Problems, next_line};

/// The result of an import or of a dry run.
#[derive(Debug, Default)]
pub struct Report {
    /// Only the kinds that the file has.
    pub counts: BTreeMap<Kind, Count>,
    /// Where the result differs from the file.
    pub notes: Vec<String>,
    /// What was left out because it is not supported.
    pub skipped: Vec<String>,
    /// If there is one, nothing was changed.
    pub problems: Problems,
}

/// What happens to the objects of one kind.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Count {
    /// New objects.
    pub created: u32,
    /// Existing objects that get the file's values.
    pub changed: u32,
    /// Existing objects that stay as they are.
    pub unchanged: u32,
}

impl Report {
    /// The note for a file with users on a node without logins.
    pub const NOT_ENFORCED: &str =
        "this node requires no login, so users and permissions are stored but not enforced";

    /// Returns the number of objects that are new or changed.
    pub fn changes(&self) -> u32 {
        self.counts.values().map(|count| count.created + count.changed).sum()
    }

    /// Adds a note, unless there are too many.
    pub fn note(&mut self, text: &str) {
        self.notes.extend(next_line(self.notes.len(), text));
    }

    pub(crate) fn skip(&mut self, text: &str) {
        self.skipped.extend(next_line(self.skipped.len(), text));
    }
}
