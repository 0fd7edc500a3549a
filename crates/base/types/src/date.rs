//! Formats timestamps as dates for messages to operators. Dates are easier to read and compare than
//! milliseconds since 1970.

use std::fmt;

use crate::TimestampMs;

const DAY_MS: i64 = 24 * 60 * 60 * 1000;
/// Number of days in 400 years, the period of the Gregorian calendar.
const ERA_DAYS: i64 = 146_097;
/// Number of days from 0000-03-01 to 1970-01-01.
const DAYS_TO_1970: i64 = 719_468;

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
        let (days, second) = (self.0.0.div_euclid(DAY_MS), self.0.0.rem_euclid(DAY_MS) / 1000);
        // In this calculation, years start in March, so the leap day is the last day of the year.
        let (era, day) =
            ((days + DAYS_TO_1970).div_euclid(ERA_DAYS), (days + DAYS_TO_1970).rem_euclid(ERA_DAYS));
        let year = (day - day / 1460 + day / 36_524 - day / (ERA_DAYS - 1)) / 365;
        let day = day - (365 * year + year / 4 - year / 100);
        let month = (5 * day + 2) / 153;
        let day = day - (153 * month + 2) / 5 + 1;
        let (year, month) =
            if month < 10 { (era * 400 + year, month + 3) } else { (era * 400 + year + 1, month - 9) };
        let (hour, minute, second) = (second / 3600, second / 60 % 60, second % 60);
        write!(f, "{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}Z")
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
