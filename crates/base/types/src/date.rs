//! Formats timestamps as dates for messages to operators. Dates are easier to read and compare than
//! milliseconds since 1970.

use std::fmt;

use jiff::SignedDuration;

use crate::TimestampMs;
use crate::moment::EPOCH;

/// A UTC time with a precision of one second, displayed as `2026-01-31T12:00:00Z`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Date(TimestampMs);

impl TimestampMs {
    /// Returns the time in human-readable form.
    pub fn date(self) -> Date {
        Date(self)
    }
}

impl fmt::Display for Date {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let TimestampMs(ms) = self.0;
        match EPOCH.checked_add(SignedDuration::from_millis(ms)) {
            Ok(time) => write!(f, "{time:.0}Z"),
            // A client can send a time beyond the year 9999.
            Err(_) => write!(f, "{ms} ms after {EPOCH}Z"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_those_of_the_calendar() {
        for (ms, date) in [
            (0, "1970-01-01T00:00:00Z"),
            (-1, "1969-12-31T23:59:59Z"),
            (951_782_399_999, "2000-02-28T23:59:59Z"),
            (951_782_400_000, "2000-02-29T00:00:00Z"),
            (951_868_800_000, "2000-03-01T00:00:00Z"),
            (1_709_251_199_000, "2024-02-29T23:59:59Z"),
            (1_766_000_000_000, "2025-12-17T19:33:20Z"),
            (4_107_542_400_000, "2100-03-01T00:00:00Z"),
            (253_402_300_799_999, "9999-12-31T23:59:59Z"),
        ] {
            assert_eq!(TimestampMs(ms).date().to_string(), date, "{ms}");
        }
        // Clients can send any timestamp, so every timestamp must be printable.
        for ms in [i64::MIN, i64::MAX] {
            assert!(TimestampMs(ms).date().to_string().ends_with('Z'));
        }
    }
}
