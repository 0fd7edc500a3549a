//! The topics that `--topics` chooses.

use std::collections::BTreeSet;

use regex::Regex;

pub(crate) struct TopicChoice {
    pattern: String,
    whole_name: Regex,
}

impl TopicChoice {
    pub(crate) fn parse(text: &str) -> Result<Self, regex::Error> {
        // No name has a comma, and MirrorMaker's lists have some.
        let choices: Vec<_> = text.split(',').map(str::trim).collect();
        let pattern = if text.contains('{') { text.to_owned() } else { choices.join("|") };
        // Alone first, so that an error shows what was typed.
        let whole_name = Regex::new(&pattern).and_then(|_| anchored(&pattern))?;
        Ok(Self { pattern, whole_name })
    }

    pub(crate) fn includes(&self, name: &str) -> bool {
        self.whole_name.is_match(name)
    }

    /// Returns the alternatives that match none of the names, such as `ordres` in `ordres|billing-.*`.
    pub(crate) fn unmatched(&self, names: &BTreeSet<String>) -> impl Iterator<Item = &str> {
        // Inside of brackets, `|` does not separate whole names.
        let is_list = !self.pattern.contains(['(', '[']);
        self.pattern.split('|').filter(move |choice| {
            is_list
                && !choice.is_empty()
                && anchored(choice).is_ok_and(|choice| !names.iter().any(|name| choice.is_match(name)))
        })
    }
}

fn anchored(pattern: &str) -> Result<Regex, regex::Error> {
    Regex::new(&format!("^(?:{pattern})$"))
}
