//! Parses positions in a partition as users type them: `earliest`, `latest`, an offset, a time, or an age
//! such as `-1h`. The command line, the HTTP API and the console all accept these forms.

use crate::time_text::{MissingZone, parse_timestamp};
use crate::{Offset, TimestampMs};

/// Smallest number that is interpreted as milliseconds since 1970 (September 2001). Smaller numbers are
/// offsets.
const TIME_MS_MIN: i64 = 1_000_000_000_000;
/// Exclusive upper bound for times in milliseconds since 1970 (year 5138). Numbers beyond it are rejected,
/// because they look like microseconds or nanoseconds.
const TIME_MS_END: i64 = 100_000_000_000_000;
/// Error message for options that accept every kind of position.
pub const EXPECTED: &str = "expected earliest, latest, an offset, a time (2026-01-31, 2026-01-31T12:00:00Z, or milliseconds since 1970), \
                                   or how long ago (-1h, -30m)";

/// A position in each partition of a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Position {
    /// The first record that still exists.
    Earliest,
    /// The end of the log.
    Latest,
    /// This offset.
    Offset(Offset),
    /// The first record with this time or a later one.
    Time(TimestampMs),
}

/// Parses a position. An age counts back from `now`.
///
/// # Errors
/// Returns `expected` for a text that has none of the forms, or a message about the unit of a huge number.
pub fn parse(text: &str, now: TimestampMs, expected: &str) -> Result<Position, String> {
    match text {
        "earliest" => return Ok(Position::Earliest),
        "latest" => return Ok(Position::Latest),
        _ => {}
    }
    if let Some(age) = text.strip_prefix('-')
        && let Ok(age) = crate::time_text::parse_duration(age)
    {
        return Ok(Position::Time(now.before(age)));
    }
    match text.parse::<i64>() {
        Ok(offset @ 0..TIME_MS_MIN) => Ok(Position::Offset(Offset(offset))),
        Ok(time @ TIME_MS_MIN..TIME_MS_END) => Ok(Position::Time(TimestampMs(time))),
        Ok(TIME_MS_END..) => {
            Err("too large for milliseconds since 1970: it looks like microseconds or nanoseconds".to_owned())
        }
        _ => {
            parse_timestamp(text, MissingZone::MeansUtc).map(Position::Time).ok_or_else(|| expected.to_owned())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_documented_form_is_accepted() {
        let now = TimestampMs(10_000_000_000);
        for (text, expected) in [
            ("earliest", Position::Earliest),
            ("latest", Position::Latest),
            ("0", Position::Offset(Offset(0))),
            ("123456", Position::Offset(Offset(123_456))),
            ("1700000000000", Position::Time(TimestampMs(1_700_000_000_000))),
            ("-1h", Position::Time(TimestampMs(10_000_000_000 - 3_600_000))),
            ("-1h 30m", Position::Time(TimestampMs(10_000_000_000 - 5_400_000))),
            ("2023-11-14T22:13:20Z", Position::Time(TimestampMs(1_700_000_000_000))),
            ("2023-11-14T22:13:20.5z", Position::Time(TimestampMs(1_700_000_000_500))),
            ("2023-11-15T00:13:20+02:00", Position::Time(TimestampMs(1_700_000_000_000))),
            ("2023-11-14", Position::Time(TimestampMs(1_699_920_000_000))),
            ("2023-11-14T22:13", Position::Time(TimestampMs(1_699_999_980_000))),
            ("2023-11-14 22:13:20", Position::Time(TimestampMs(1_700_000_000_000))),
            ("2023-11-14T16:43:20-05:30", Position::Time(TimestampMs(1_700_000_000_000))),
            // Formats accepted by Kafka's tools.
            ("2023-11-14T22:13:20.000", Position::Time(TimestampMs(1_700_000_000_000))),
            ("2023-11-14T22:13Z", Position::Time(TimestampMs(1_699_999_980_000))),
            ("2023-11-14T22:13:20+0000", Position::Time(TimestampMs(1_700_000_000_000))),
            ("2023-11-15T00:13+02", Position::Time(TimestampMs(1_699_999_980_000))),
            ("2023-11-14 22:13:20.5 UTC", Position::Time(TimestampMs(1_700_000_000_500))),
            ("2023-11-14 16:43:20 -0530", Position::Time(TimestampMs(1_700_000_000_000))),
        ] {
            assert_eq!(parse(text, now, EXPECTED), Ok(expected), "{text}");
        }
    }

    #[test]
    fn microseconds_and_nanoseconds_are_rejected_with_their_unit() {
        for text in ["1766000000000000", "1766000000000000000"] {
            let error = parse(text, TimestampMs(0), EXPECTED).expect_err(text);
            assert!(error.contains("looks like microseconds or nanoseconds"), "{text}: {error}");
        }
    }

    #[test]
    fn other_text_is_rejected_with_the_accepted_forms() {
        for text in [
            "",
            "first",
            "-5",
            "-",
            "1h",
            "2023-11",
            "2023-11-14T22",
            "2023-11-14T22:13:20+2:00",
            "é+02:00",
            "2023-11-14T22:13:20+é2:00",
            "2023-11-14T22:13:20+-100",
        ] {
            let error = parse(text, TimestampMs(0), EXPECTED).expect_err(text);
            assert!(error.contains("expected earliest"), "{text}: {error}");
        }
    }
}
