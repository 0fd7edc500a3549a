//! RabbitMQ's permissions: patterns for the names and the routing keys that an account may use in a virtual host.
//!
//! Patterns are unanchored. An empty one stands for `^$`, so it grants no name. One that takes too many steps denies.

use std::fmt;

use highwater_routing::{HostName, Pattern};

use crate::AccountError;

/// The queues and exchanges that an account may use in one host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Permissions {
    /// For [`HostRight::Configure`].
    pub configure: Pattern,
    /// For [`HostRight::Write`].
    pub write: Pattern,
    /// For [`HostRight::Read`].
    pub read: Pattern,
}

/// What an account does with a queue or an exchange.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HostRight {
    /// Declaring or deleting it.
    Configure,
    /// Publishing to an exchange, or making it or a queue the destination of a binding.
    Write,
    /// Consuming or purging a queue, or making an exchange the source of a binding.
    Read,
}

/// The routing keys that an account may use with one topic exchange. Without any, it may use all.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicPermissions {
    write: Template,
    read: Template,
}

/// A pattern that can contain `{username}` and `{vhost}`.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Template {
    given: String,
    expanded: Pattern,
}

impl Permissions {
    /// Compiles the three patterns.
    ///
    /// # Errors
    /// Returns an error if one is invalid.
    pub fn new(configure: &str, write: &str, read: &str) -> Result<Self, AccountError> {
        Ok(Self { configure: Pattern::new(configure)?, write: Pattern::new(write)?, read: Pattern::new(read)? })
    }

    /// Returns whether a right covers a name.
    pub fn allows(&self, right: HostRight, name: &str) -> bool {
        match right {
            HostRight::Configure => grants(&self.configure, name),
            HostRight::Write => grants(&self.write, name),
            HostRight::Read => grants(&self.read, name),
        }
    }
}

impl TopicPermissions {
    /// Compiles the patterns of a user in a host.
    ///
    /// # Errors
    /// Returns an error if one is invalid.
    pub fn new(user: &str, host: &HostName, write: &str, read: &str) -> Result<Self, AccountError> {
        let (user, host) = (Pattern::escape(user), Pattern::escape(host.as_str()));
        let template = |given: &str| {
            let expanded = Pattern::new(&given.replace("{username}", &user).replace("{vhost}", &host));
            expanded.map(|expanded| Template { given: given.to_owned(), expanded })
        };
        Ok(Self { write: template(write)?, read: template(read)? })
    }

    /// Returns a pattern that allows the same routing keys after its user has got another name.
    pub fn renamed(pattern: &str, from: &str, to: &str) -> String {
        if from == to { pattern.to_owned() } else { pattern.replace("{username}", &Pattern::escape(from)) }
    }

    /// Returns the pattern for the routing keys of messages, as it was given.
    pub fn write(&self) -> &str {
        &self.write.given
    }

    /// Returns the pattern for the routing keys of bindings, as it was given.
    pub fn read(&self) -> &str {
        &self.read.given
    }

    pub(crate) fn has_translated_pattern(&self) -> bool {
        self.write.expanded.is_translated() || self.read.expanded.is_translated()
    }

    /// Returns whether a right covers a routing key.
    pub fn allows(&self, right: HostRight, routing_key: &str) -> bool {
        let template = if right == HostRight::Read { &self.read } else { &self.write };
        grants(&template.expanded, routing_key)
    }
}

fn grants(pattern: &Pattern, text: &str) -> bool {
    match pattern.as_str() {
        "" => text.is_empty(),
        _ => pattern.matches(text) == Some(true),
    }
}

impl fmt::Display for HostRight {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Configure => "configure",
            Self::Write => "write",
            Self::Read => "read",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::HostRight::{Configure, Read, Write};
    use super::*;

    #[test]
    fn patterns_are_unanchored_and_an_empty_one_grants_nothing() {
        let permissions = Permissions::new("", "jobs", r"^(?!amq\.)").unwrap();
        assert!(!permissions.allows(Configure, "jobs"));
        assert!(permissions.allows(Write, "old-jobs-1") && !permissions.allows(Write, "job"));
        assert!(permissions.allows(Read, "jobs") && !permissions.allows(Read, "amq.topic"));
    }

    #[test]
    fn a_pattern_that_takes_too_long_denies() {
        let permissions = Permissions::new("", "", r"^(?!(a|a(?=a))*\1b)").unwrap();
        assert!(permissions.allows(Read, "aa"));
        assert!(!permissions.allows(Read, &"a".repeat(100)));
    }

    #[test]
    fn the_names_in_a_topic_permission_match_only_themselves() {
        let permissions =
            TopicPermissions::new("a.*{vhost}", &"e+".into(), "^{username}$", "^{vhost}$").unwrap();
        assert!(permissions.allows(Write, "a.*{vhost}") && !permissions.allows(Write, "ab{vhost}"));
        assert!(permissions.allows(Read, "e+") && !permissions.allows(Read, "ee"));
        assert_eq!(permissions.write(), "^{username}$");
    }
}
