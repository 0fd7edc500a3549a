//! What the command's options choose to move.

use std::collections::BTreeSet;

use regex::Regex;

use crate::MoveError;

/// The topics and groups to move, and whether the access rules move.
pub struct Choice {
    topics: Names,
    excluded_topics: Option<Names>,
    excluded_groups: Option<Names>,
    pub(crate) skips_rules: bool,
}

/// The value of one option.
struct Names {
    option: &'static str,
    pattern: String,
    whole_name: Regex,
}

impl Choice {
    /// Each pattern must match a whole name.
    ///
    /// # Errors
    /// Returns an error if one is no regular expression.
    pub fn new(
        topics: &str,
        excluded_topics: Option<&str>,
        excluded_groups: Option<&str>,
        skips_rules: bool,
    ) -> Result<Self, MoveError> {
        Ok(Self {
            topics: Names::parse("--topics", topics)?,
            excluded_topics: excluded_topics.map(|text| Names::parse("--exclude-topics", text)).transpose()?,
            excluded_groups: excluded_groups.map(|text| Names::parse("--exclude-groups", text)).transpose()?,
            skips_rules,
        })
    }

    pub(crate) fn has_topic(&self, name: &str) -> bool {
        self.topics.has(name) && !self.excluded_topics.as_ref().is_some_and(|names| names.has(name))
    }

    pub(crate) fn has_group(&self, name: &str) -> bool {
        !self.excluded_groups.as_ref().is_some_and(|names| names.has(name))
    }

    /// Warns of the alternatives that match none of Kafka's topics, such as `ordres` in `ordres|billing-.*`.
    pub(crate) fn unmatched(&self, topics: &BTreeSet<String>) -> impl Iterator<Item = String> {
        [&self.topics].into_iter().chain(&self.excluded_topics).flat_map(
            move |Names { option, pattern, .. }| {
                // Inside of brackets, `|` does not separate whole names.
                let is_list = !pattern.contains(['(', '[']);
                let is_unmatched = move |choice: &&str| {
                    is_list
                        && !choice.is_empty()
                        && anchored(choice).is_ok_and(|choice| !topics.iter().any(|name| choice.is_match(name)))
                };
                pattern.split('|').filter(is_unmatched).map(move |choice| {
                format!(
                    "Kafka has no topic that matches '{choice}' of {option}, or its user may not describe it"
                )
            })
            },
        )
    }
}

impl Names {
    fn parse(option: &'static str, text: &str) -> Result<Self, MoveError> {
        // MirrorMaker's lists have commas. A group with one in its name needs a dot in its place.
        let choices: Vec<_> = text.split(',').map(str::trim).collect();
        let pattern = if text.contains('{') { text.to_owned() } else { choices.join("|") };
        // Alone first, so that an error shows what was typed.
        let whole_name = Regex::new(&pattern).and_then(|_| anchored(&pattern));
        let whole_name = whole_name.map_err(|cause| MoveError::InvalidPattern { option, cause })?;
        Ok(Self { option, pattern, whole_name })
    }

    fn has(&self, name: &str) -> bool {
        self.whole_name.is_match(name)
    }
}

fn anchored(pattern: &str) -> Result<Regex, regex::Error> {
    Regex::new(&format!("^(?:{pattern})$"))
}
