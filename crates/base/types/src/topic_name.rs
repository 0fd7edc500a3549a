//! Topic names. Every valid name can be used in a file name.
//!
//! The rules are Kafka's: 1 to [`TOPIC_NAME_BYTES_MAX`] bytes of `[a-zA-Z0-9._-]`, and neither `.` nor `..`.
//! The cluster metadata checks whether a name is still available, using [`TopicName::collision_key`].

use std::borrow::{Borrow, Cow};
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use crate::limits::TOPIC_NAME_BYTES_MAX;

/// Internal topic that stores the consumer groups. Each partition stores one shard of the groups.
pub const GROUPS_TOPIC: &str = "__groups";
/// Internal topic that stores delayed messages until they go to their queues.
pub const DELAYED_TOPIC: &str = "__highwater_delayed";
/// Internal topic that stores copies of unfinished messages whose originals were deleted from their queue's log.
pub const STRAGGLERS_TOPIC: &str = "__highwater_stragglers";
/// Internal topic that stores the changes of the schema registry.
pub const SCHEMAS_TOPIC: &str = "__highwater_schemas";
/// Prefix reserved for internal topics.
const INTERNAL_PREFIX: &str = "__highwater_";
/// Prefix that the first releases reserved for internal topics. Later releases let clients create topics with
/// this prefix, because some of Kafka's tools create such topics.
const FIRST_INTERNAL_PREFIX: &str = "__";

/// A valid topic name. Cheap to clone.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct TopicName(Arc<str>);

/// Reason why a topic name is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TopicNameError {
    /// The name is empty.
    #[error("a topic name must not be empty")]
    Empty,
    /// The name is `.` or `..`, which refer to directories.
    #[error("a topic cannot be named '{name}'")]
    DotName {
        /// The name.
        name: String,
    },
    /// The name is too long to fit in a file name together with a suffix.
    #[error("a topic name has at most {max} bytes; this one has {length}")]
    TooLong {
        /// Length of the name, in bytes.
        length: usize,
        /// Maximum length, inclusive.
        max: usize,
    },
    /// The name contains a disallowed character.
    #[error(
        "{character:?} at byte {position} cannot be part of a topic name: \
         only ASCII letters, digits, '.', '_' and '-' can"
    )]
    BadCharacter {
        /// The first disallowed character.
        character: char,
        /// Byte position of the character, starting at 0.
        position: usize,
    },
}

impl TopicName {
    /// Validates and creates a topic name.
    ///
    /// # Errors
    /// Returns an error for the first rule that `name` violates.
    pub fn new(name: &str) -> Result<Self, TopicNameError> {
        if name.is_empty() {
            return Err(TopicNameError::Empty);
        }
        if name.len() > TOPIC_NAME_BYTES_MAX {
            return Err(TopicNameError::TooLong { length: name.len(), max: TOPIC_NAME_BYTES_MAX });
        }
        if name == "." || name == ".." {
            return Err(TopicNameError::DotName { name: name.to_owned() });
        }
        match name.char_indices().find(|(_, character)| !is_allowed(*character)) {
            Some((position, character)) => Err(TopicNameError::BadCharacter { character, position }),
            None => Ok(Self(name.into())),
        }
    }

    /// Returns the name as a string slice.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns whether this is an internal topic, which clients cannot create.
    pub fn is_internal(&self) -> bool {
        self.as_str() == GROUPS_TOPIC || self.0.starts_with(INTERNAL_PREFIX)
    }

    /// Returns whether the first releases prevent clients from creating a topic with this name.
    pub fn is_reserved_by_first_releases(&self) -> bool {
        self.0.starts_with(FIRST_INTERNAL_PREFIX)
    }

    /// Returns the collision key. Two topics with the same key cannot coexist in a cluster, because metric
    /// systems replace `.` with `_` and could not tell them apart.
    pub fn collision_key(&self) -> Cow<'_, str> {
        collision_key(&self.0)
    }
}

/// Like [`TopicName::collision_key`], but also accepts strings that are not valid topic names.
pub fn collision_key(name: &str) -> Cow<'_, str> {
    if name.contains('.') { Cow::Owned(name.replace('.', "_")) } else { Cow::Borrowed(name) }
}

/// Returns whether a topic name can contain `character`.
fn is_allowed(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '.' | '_' | '-')
}

impl fmt::Display for TopicName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl AsRef<str> for TopicName {
    fn as_ref(&self) -> &str {
        &self.0
    }
}

impl Borrow<str> for TopicName {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl FromStr for TopicName {
    type Err = TopicNameError;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        Self::new(name)
    }
}

impl TryFrom<&str> for TopicName {
    type Error = TopicNameError;

    fn try_from(name: &str) -> Result<Self, Self::Error> {
        Self::new(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_kafka_accepts_are_accepted() {
        let longest = "x".repeat(TOPIC_NAME_BYTES_MAX);
        for name in ["a", "...", "orders.v1", "A-Z_0-9", "-", "__consumer_offsets", &longest] {
            assert_eq!(TopicName::new(name).expect(name).as_str(), name);
        }
    }

    #[test]
    fn each_broken_rule_is_named() {
        let too_long = "x".repeat(TOPIC_NAME_BYTES_MAX + 1);
        assert_eq!(TopicName::new(""), Err(TopicNameError::Empty));
        assert_eq!(TopicName::new(".."), Err(TopicNameError::DotName { name: "..".into() }));
        assert_eq!(
            TopicName::new(&too_long),
            Err(TopicNameError::TooLong { length: 250, max: TOPIC_NAME_BYTES_MAX })
        );
        for (name, character, position) in
            [("a b", ' ', 1), ("a/b", '/', 1), ("ab\0", '\0', 2), ("zoë", 'ë', 2)]
        {
            assert_eq!(TopicName::new(name), Err(TopicNameError::BadCharacter { character, position }));
        }
    }

    #[test]
    fn dots_and_underscores_collide_and_dashes_do_not() {
        let key = |name: &str| TopicName::new(name).expect(name).collision_key().into_owned();
        assert_eq!(key("a.b_c"), key("a_b.c"));
        assert_ne!(key("a.b"), key("a-b"));
    }

    #[test]
    fn internal_topics_are_recognized_by_name() {
        for (name, is_internal, is_reserved) in [
            ("__groups", true, true),
            ("__highwater_x", true, true),
            ("__debezium-heartbeat.orders", false, true),
            ("_schemas", false, false),
        ] {
            let topic = TopicName::new(name).expect("valid");
            let found = (topic.is_internal(), topic.is_reserved_by_first_releases());
            assert_eq!(found, (is_internal, is_reserved), "{name}");
        }
    }
}
