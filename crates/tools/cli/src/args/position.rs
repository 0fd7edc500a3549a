//! Parses the options that take a position in a partition, in the forms of [`position_text`].

use highwater_client::StartPosition;
use highwater_types::position_text::{self, Position};
use highwater_types::{Clock as _, SystemClock};

pub use highwater_types::position_text::EXPECTED;

/// Parses a position. `expected` is the error message for invalid text.
pub fn parse(text: &str, expected: &str) -> Result<StartPosition, String> {
    Ok(match position_text::parse(text, SystemClock.now(), expected)? {
        Position::Earliest => StartPosition::Earliest,
        Position::Latest => StartPosition::Latest,
        Position::Offset(offset) => StartPosition::Offset(offset),
        Position::Time(time) => StartPosition::Time(time),
    })
}
