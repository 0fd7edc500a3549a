//! Why a schema or a record is refused. A path such as `$.items[2].price` names the field.

use thiserror::Error;

/// A schema cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum SchemaError {
    /// It breaks the rules of its format.
    #[error("{place}: {reason}")]
    Invalid {
        /// A line and a column, a path, or the name of a type.
        place: String,
        /// What is wrong there.
        reason: String,
    },
    /// It needs another schema, which is not among its references.
    #[error(
        "'{name}' is not defined: register it under a subject of its own, and list it in this schema's references"
    )]
    UnknownReference {
        /// A type, a file or a URI.
        name: String,
    },
    /// It exceeds a limit.
    #[error("the schema has more than {max} {what}: simplify it")]
    TooLarge {
        /// What the limit counts, in the plural.
        what: &'static str,
        /// The limit, inclusive.
        max: usize,
    },
}

/// A record does not fit its schema, or exceeds a limit.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{path}: {reason}")]
pub struct RecordError {
    /// The field, or `$` for the whole record.
    pub path: String,
    /// What is wrong there. It quotes only the start of a long value.
    pub reason: String,
}

/// A reason why one schema cannot read all records of another.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{path}: {reason}")]
pub struct Incompatibility {
    /// The field or the type.
    pub path: String,
    /// The difference, in terms of "the reader" and "the writer".
    pub reason: String,
}
