//! The names of subjects and of their versions.

use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;

use highwater_broker::BrokerError;
use highwater_types::ErrorCode;

/// Has room for the longest name of a topic and a long name of a type.
const NAME_BYTES_MAX: usize = 1024;
/// Confluent's registry reads such a name as a context and a subject in it.
const CONTEXT_PREFIX: &str = ":.";

/// The history of one kind of record. Clones are cheap.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Subject(Arc<str>);

/// The place of a version in its subject, from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct VersionNumber(pub(crate) u32);

/// Names one version.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct VersionKey {
    pub(crate) subject: Subject,
    pub(crate) number: VersionNumber,
}

/// How a request names a version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum VersionChoice {
    Latest,
    Number(VersionNumber),
}

impl Subject {
    pub(crate) fn new(name: &str) -> Result<Self, BrokerError> {
        let problem = if name.is_empty() || name.len() > NAME_BYTES_MAX {
            format!("a subject has 1 to {NAME_BYTES_MAX} bytes, and this one has {}", name.len())
        } else if name.chars().any(char::is_control) {
            format!("the subject {name:?} contains a control character")
        } else if name.starts_with(CONTEXT_PREFIX) {
            format!("the subject '{name}' names a context, and only the default one exists: remove the prefix")
        } else {
            return Ok(Self::unchecked(name));
        };
        Err(BrokerError::new(ErrorCode::InvalidSubject, problem))
    }

    /// For a stored name, or one that is only compared with others.
    pub(crate) fn unchecked(name: &str) -> Self {
        Self(name.into())
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }

    pub(crate) fn version(&self, number: VersionNumber) -> VersionKey {
        VersionKey { subject: self.clone(), number }
    }

    pub(crate) fn all_versions(&self) -> RangeInclusive<VersionKey> {
        self.version(VersionNumber::NONE)..=self.version(VersionNumber::MAX)
    }
}

impl VersionNumber {
    /// Precedes the first version.
    pub(crate) const NONE: Self = Self(0);
    /// Clients keep numbers in signed integers.
    pub(crate) const MAX: Self = Self(i32::MAX as u32);
}

impl VersionChoice {
    /// In the API, 0 means the latest.
    pub(crate) fn of(number: u32) -> Self {
        if number == 0 { Self::Latest } else { Self::Number(VersionNumber(number)) }
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Display for VersionNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Display for VersionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "version {} of subject '{}'", self.number, self.subject)
    }
}
