//! A group member's subscription: topic names, and a regular expression that is matched against the names of
//! all topics.

use std::collections::BTreeSet;

use highwater_consumer_groups::Subscription;
use highwater_gateway::Session;
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_types::TopicName;
use regex::{Regex, RegexBuilder};

use crate::rejection::Rejection;

/// Maximum size of a compiled regular expression.
const PATTERN_BYTES_MAX: usize = 1 << 20;

/// A regular expression in RE2 syntax that must match the whole topic name.
#[derive(Debug, Clone)]
pub(crate) struct TopicPattern(Regex);

impl TopicPattern {
    /// Compiles a pattern.
    pub(crate) fn new(pattern: &str) -> Result<Self, Rejection> {
        let compile = |pattern: &str| RegexBuilder::new(pattern).size_limit(PATTERN_BYTES_MAX).build();
        // Compile the pattern on its own first. Otherwise, an invalid pattern such as `a)(b` would become
        // valid inside the parentheses.
        let compiled = compile(pattern).and_then(|_| compile(&format!(r"\A(?:{pattern})\z")));
        compiled.map(Self).map_err(|error| Rejection::new(Kafka::InvalidRegularExpression, error.to_string()))
    }

    pub(crate) fn matches(&self, name: &str) -> bool {
        self.0.is_match(name)
    }
}

/// The topics that a member subscribes to.
#[derive(Debug, Clone)]
pub(crate) struct SubscribedTopics {
    names: BTreeSet<TopicName>,
    pattern: Option<TopicPattern>,
    /// Version of the cluster metadata at the last call to [`SubscribedTopics::resolve`].
    matched_at: Option<u64>,
}

impl SubscribedTopics {
    pub(crate) fn new<'a>(
        names: impl Iterator<Item = &'a str>,
        pattern: Option<TopicPattern>,
    ) -> Result<Self, Rejection> {
        let names = names.map(TopicName::new).collect::<Result<_, _>>();
        let names = names.map_err(|error| Rejection::new(Kafka::InvalidRequest, error.to_string()))?;
        Ok(Self { names, pattern, matched_at: None })
    }

    /// Returns whether `other` has the same names and the same pattern.
    pub(crate) fn is_same_request(&self, other: &Self) -> bool {
        let pattern = |topics: &Self| topics.pattern.as_ref().map(|pattern| pattern.0.as_str().to_owned());
        self.names == other.names && pattern(self) == pattern(other)
    }

    /// Returns the names of the subscribed topics: the listed names, and the names of all topics that currently
    /// match the pattern and are visible to the client.
    pub(crate) fn resolve(&mut self, session: &Session) -> Result<Subscription, Rejection> {
        self.matched_at = Some(session.cluster().version());
        let mut names = self.names.clone();
        if let Some(pattern) = &self.pattern {
            names.extend(session.topic_names().into_iter().filter(|name| pattern.matches(name.as_str())));
        }
        // Accept an empty list. The Java client matches patterns itself, and joins with an empty list while no
        // topic matches.
        Subscription::matching(names).map_err(too_many)
    }

    /// Like [`SubscribedTopics::resolve`], but returns `None` if the result cannot have changed since the
    /// last call.
    pub(crate) fn resolve_if_changed(&mut self, session: &Session) -> Result<Option<Subscription>, Rejection> {
        let is_current = match (self.matched_at, &self.pattern) {
            (Some(version), Some(_)) => version == session.cluster().version(),
            (matched_at, None) => matched_at.is_some(),
            (None, _) => false,
        };
        if is_current { Ok(None) } else { self.resolve(session).map(Some) }
    }
}

fn too_many(error: highwater_consumer_groups::GroupsError) -> Rejection {
    Rejection::new(Kafka::InvalidRequest, error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_matches_whole_names() {
        let matches = |pattern: &str, name: &str| TopicPattern::new(pattern).unwrap().matches(name);
        assert!(matches("a|ab", "ab") && matches("orders-.*", "orders-eu") && matches("(?i)ORDERS", "orders"));
        assert!(!matches("orders", "orders-eu") && !matches("rders", "orders"));
    }

    #[test]
    fn an_invalid_or_huge_pattern_is_rejected() {
        for pattern in ["(", "a)(b", "[z-a]", r"(a)\1", "(?:a{1000}){1000}"] {
            let error = TopicPattern::new(pattern).unwrap_err().code;
            assert_eq!(error, Kafka::InvalidRegularExpression, "{pattern}");
        }
    }
}
