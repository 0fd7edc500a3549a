//! The reasons why a file or an object is refused.

use std::fmt;

/// A message can quote the file, so its size needs a limit.
const LINE_BYTES_MAX: usize = 1500;
/// With the longest lines, a report still fits into a gRPC message.
const LINES_MAX: usize = 10_000;

/// All reasons for a refusal.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Problems(pub Vec<Problem>);

/// One reason for a refusal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// Names the object and the cause. Never contains a password.
    pub message: String,
    /// Whether RabbitMQ or one of its plugins could accept the object.
    pub is_unsupported: bool,
}

impl Problems {
    /// Returns a single problem.
    pub fn of(message: &str) -> Self {
        let mut problems = Self::default();
        problems.add(message);
        problems
    }

    /// Adds a problem that cannot be skipped.
    pub fn add(&mut self, message: &str) {
        self.0
            .extend(next_line(self.0.len(), message).map(|message| Problem { message, is_unsupported: false }));
    }

    /// Returns whether nothing was refused.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns one message for each problem.
    pub fn lines(&self) -> Vec<String> {
        self.0.iter().map(|problem| problem.message.clone()).collect()
    }
}

impl fmt::Display for Problems {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.lines().join("\n"))
    }
}

impl std::error::Error for Problems {}

/// Returns what to append to a list that has `count` lines.
pub(crate) fn next_line(count: usize, text: &str) -> Option<String> {
    match count {
        ..LINES_MAX => Some(text[..text.floor_char_boundary(LINE_BYTES_MAX)].to_owned()),
        LINES_MAX => Some(format!("there are more, but only the first {LINES_MAX} are listed")),
        _ => None,
    }
}
