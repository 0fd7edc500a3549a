//! Filters the names in a list by any part that a person remembers.

/// A text that names must contain, in any case. The empty text is part of every name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NamePart(String);

impl NamePart {
    /// Takes the text as it was typed.
    pub fn new(text: &str) -> Self {
        Self(text.to_lowercase())
    }

    /// Returns whether the name passes the filter.
    pub fn is_in(&self, name: &str) -> bool {
        self.0.is_empty() || name.to_lowercase().contains(&self.0)
    }
}
