//! An error on its way out of a nested value. Each level adds its part of the path, so that success costs nothing.

use std::borrow::Cow;
use std::fmt;

use crate::error::{Incompatibility, RecordError, SchemaError};
use crate::limits::DEPTH_MAX;

/// How much of a name or a value an error quotes. Most full names of types fit.
const EXCERPT_BYTES_MAX: usize = 80;

/// Boxed, because the results in each frame of a recursion add up.
#[derive(Debug, Clone)]
pub(crate) struct Fault(Box<Details>);

#[derive(Debug, Clone)]
struct Details {
    /// Without the leading `$`.
    path: String,
    reason: String,
    is_limit: bool,
}

/// One level of a path.
#[derive(Clone, Copy)]
pub(crate) enum Step<'a> {
    Field(&'a str),
    Item(usize),
    AnyField,
    AnyItem,
}

impl Fault {
    /// The value does not fit. It may still fit another branch of a union.
    #[cold]
    pub(crate) fn new(reason: impl Into<String>) -> Self {
        Self(Box::new(Details { path: String::new(), reason: reason.into(), is_limit: false }))
    }

    /// Whether the value fits cannot be decided, so the whole call ends.
    #[cold]
    pub(crate) fn limit(reason: impl Into<String>) -> Self {
        Self(Box::new(Details { path: String::new(), reason: reason.into(), is_limit: true }))
    }

    pub(crate) fn is_limit(&self) -> bool {
        self.0.is_limit
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        size_of::<Details>() + self.0.path.len() + self.0.reason.len()
    }

    pub(crate) fn within(mut self, step: Step<'_>) -> Self {
        self.0.path.insert_str(0, &step.to_string());
        self
    }

    pub(crate) fn with_context(mut self, context: &str) -> Self {
        if !self.is_limit() && !self.0.reason.starts_with(context) {
            self.0.reason = format!("{context}: {}", self.0.reason);
        }
        self
    }
}

/// Returns the depth inside an object or an array that is at `depth`.
pub(crate) fn descend(depth: usize) -> Result<usize, Fault> {
    if depth >= DEPTH_MAX {
        return Err(Fault::limit(format!("the record has more than {DEPTH_MAX} levels of nesting")));
    }
    Ok(depth + 1)
}

/// Adds to an error that its place is in a referenced schema.
pub(crate) fn in_import(name: &str, mut error: SchemaError) -> SchemaError {
    if let SchemaError::Invalid { place, .. } = &mut error {
        *place = format!("{place} of '{}'", excerpt(name));
    }
    error
}

pub(crate) fn excerpt(text: &str) -> Cow<'_, str> {
    if text.len() <= EXCERPT_BYTES_MAX {
        return text.into();
    }
    format!("{}…", &text[..text.floor_char_boundary(EXCERPT_BYTES_MAX)]).into()
}

impl From<Fault> for RecordError {
    fn from(fault: Fault) -> Self {
        Self { path: format!("${}", fault.0.path), reason: fault.0.reason }
    }
}

impl From<Fault> for Incompatibility {
    fn from(fault: Fault) -> Self {
        let RecordError { path, reason } = fault.into();
        Self { path, reason }
    }
}

impl fmt::Display for Step<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Field(name) => {
                let name = excerpt(name);
                if !name.is_empty() && name.chars().all(|it| it.is_alphanumeric() || "_-$".contains(it)) {
                    write!(f, ".{name}")
                } else {
                    write!(f, "[{name:?}]")
                }
            }
            Self::Item(index) => write!(f, "[{index}]"),
            Self::AnyField => f.write_str(".*"),
            Self::AnyItem => f.write_str("[*]"),
        }
    }
}
