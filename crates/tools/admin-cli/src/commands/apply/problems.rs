//! What is wrong with the files, and where.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use highwater_cli::error::CliError;
use highwater_cli::output::escaped;

/// A file of another format has a problem in each line.
const LISTED_MAX: usize = 200;

/// Keeps the first problems in the order of their lines, and only counts the others.
#[derive(Default)]
pub(super) struct Problems {
    /// A set, because several pieces of a file can have the same faulty header.
    first: BTreeSet<Problem>,
    left_out: usize,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Problem {
    pub(super) place: Place,
    pub(super) message: String,
}

/// Line 0 stands for the whole file.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    /// Each object has a place, and this pointer is half as large as one to a `str`.
    pub(super) file: Arc<String>,
    pub(super) line: usize,
}

impl Problems {
    pub(super) fn add(&mut self, place: &Place, message: String) {
        self.first.insert(Problem { place: place.clone(), message });
        if self.first.len() > LISTED_MAX {
            self.first.pop_last();
            self.left_out += 1;
        }
    }

    pub(super) fn count(&self) -> usize {
        self.first.len() + self.left_out
    }

    /// Fails with the list, unless it is empty.
    pub(super) fn refuse(&self) -> Result<(), CliError> {
        if self.first.is_empty() {
            return Ok(());
        }
        let line = |Problem { place, message }: &Problem| escaped(&format!("{place}: {message}")).to_string();
        let more = (self.left_out > 0).then(|| format!("and up to {} more", self.left_out));
        Err(CliError::FilesRefused { problems: self.first.iter().map(line).chain(more).collect() })
    }
}

impl Extend<Problem> for Problems {
    fn extend<T: IntoIterator<Item = Problem>>(&mut self, problems: T) {
        problems.into_iter().for_each(|Problem { place, message }| self.add(&place, message));
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.line == 0 { self.file.fmt(f) } else { write!(f, "{}:{}", self.file, self.line) }
    }
}
