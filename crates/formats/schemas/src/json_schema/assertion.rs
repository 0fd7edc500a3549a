//! The keywords that test a value without another schema.

use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;

use super::pattern::{Matcher, Pattern};
use super::types::Types;
use crate::budget::Budget;
use crate::fault::{Fault, excerpt};
use crate::json::{Fingerprint, Json, Number, find_repeat};

/// Numbers are kept as they are written. It is displayed as what it expects.
#[derive(PartialEq)]
pub(super) enum Assertion {
    /// `enum` or `const`, as a JSON array and as sorted fingerprints.
    Values(Box<str>, Box<[Fingerprint]>),
    Bound {
        side: Side,
        limit: Box<str>,
        is_inclusive: bool,
    },
    /// An inclusive bound for the characters of strings, the items of arrays or the properties of objects.
    Size {
        side: Side,
        limit: usize,
        of: Types,
    },
    MultipleOf(Box<str>),
    Pattern(Arc<Pattern>),
    UniqueItems,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    Min,
    Max,
}

impl Assertion {
    pub(super) fn concerns(&self) -> Types {
        match self {
            Self::Values(..) => Types::ALL,
            Self::Bound { .. } | Self::MultipleOf(_) => Types::NUMBER,
            Self::Size { of, .. } => *of,
            Self::Pattern(_) => Types::STRING,
            Self::UniqueItems => Types::ARRAY,
        }
    }

    /// Returns the length of the text that a comparison with another assertion reads.
    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Values(text, _) | Self::Bound { limit: text, .. } | Self::MultipleOf(text) => text.len(),
            Self::Pattern(pattern) => pattern.source.len(),
            Self::Size { .. } | Self::UniqueItems => 0,
        }
    }

    /// Tests a value of a type that the assertion concerns.
    pub(super) fn holds(
        &self,
        value: Json<'_>,
        matcher: &mut Matcher,
        budget: &mut Budget,
    ) -> Result<bool, Fault> {
        Ok(match self {
            Self::Values(_, allowed) => {
                budget.spend(value.size())?;
                allowed.binary_search(&value.fingerprint()).is_ok()
            }
            Self::Bound { side, limit, is_inclusive } => {
                budget.spend_on_bytes(limit.len() + value.literal().len())?;
                let order = Number::of_literal(value.literal()).compare(Number::of_literal(limit));
                order == side.inward() || (order.is_eq() && *is_inclusive)
            }
            Self::Size { side, limit, .. } => {
                let size = size_of_value(value);
                budget.spend(size)?;
                limit.cmp(&size) != side.inward()
            }
            Self::MultipleOf(divisor) => {
                budget.spend(divisor.len() + value.literal().len())?;
                Number::of_literal(value.literal()).is_multiple_of(Number::of_literal(divisor))
            }
            Self::Pattern(pattern) => matcher.finds(pattern, &value.as_str().unwrap_or_default(), budget)?,
            Self::UniqueItems => {
                budget.spend(value.size())?;
                find_repeat(value.items().map(Json::fingerprint)).is_none()
            }
        })
    }

    pub(super) fn describe_failure(&self, value: Json<'_>) -> String {
        if let Self::UniqueItems = self
            && let Some(index) = find_repeat(value.items().map(Json::fingerprint))
        {
            return format!("expected {self}, and item {index} repeats an earlier one");
        }
        match self {
            Self::Size { .. } => format!("expected {self}, found {}", size_of_value(value)),
            _ => format!("expected {self}, found {value}"),
        }
    }

    /// Returns whether `other` surely holds wherever this one does.
    pub(super) fn implies(&self, other: &Self) -> bool {
        match (self, other) {
            (
                Self::Bound { side, limit, is_inclusive },
                Self::Bound { side: other_side, limit: other_limit, is_inclusive: other_is_inclusive },
            ) if side == other_side => {
                let order = Number::of_literal(limit).compare(Number::of_literal(other_limit));
                order == side.inward() || (order.is_eq() && (*other_is_inclusive || !is_inclusive))
            }
            (
                Self::Size { side, limit, of },
                Self::Size { side: other_side, limit: other_limit, of: other_of },
            ) => (side, of) == (other_side, other_of) && other_limit.cmp(limit) != side.inward(),
            (Self::MultipleOf(divisor), Self::MultipleOf(other)) => {
                Number::of_literal(divisor).is_multiple_of(Number::of_literal(other))
            }
            _ => self == other,
        }
    }
}

impl Side {
    /// Returns how the allowed values compare with the limit.
    fn inward(self) -> Ordering {
        match self {
            Self::Min => Ordering::Greater,
            Self::Max => Ordering::Less,
        }
    }

    fn inclusive_words(self) -> &'static str {
        match self {
            Self::Min => "at least",
            Self::Max => "at most",
        }
    }
}

fn size_of_value(value: Json<'_>) -> usize {
    value.as_str().map_or_else(|| value.len(), |text| text.chars().count())
}

impl fmt::Display for Assertion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Values(list, _) => write!(f, "one of {}", excerpt(list)),
            Self::Bound { side, limit, is_inclusive: true } => {
                write!(f, "{} {}", side.inclusive_words(), excerpt(limit))
            }
            Self::Bound { side: Side::Min, limit, .. } => write!(f, "more than {}", excerpt(limit)),
            Self::Bound { side: Side::Max, limit, .. } => write!(f, "less than {}", excerpt(limit)),
            Self::Size { side, limit, of } => {
                let unit = match *of {
                    Types::STRING => "character",
                    Types::ARRAY => "item",
                    _ => "field",
                };
                write!(f, "{} {limit} {unit}{}", side.inclusive_words(), if *limit == 1 { "" } else { "s" })
            }
            Self::MultipleOf(divisor) => write!(f, "a multiple of {}", excerpt(divisor)),
            Self::Pattern(pattern) => write!(f, "a match of /{}/", excerpt(&pattern.source)),
            Self::UniqueItems => f.write_str("unique items"),
        }
    }
}
