//! Parses positions in a partition as users type them: `earliest`, `latest`, an offset, a time, or an age
//! such as `-1h`.

use highwater_client::StartPosition;
use highwater_types::{Clock as _, Offset, SystemClock, TimestampMs};

use super::timestamp::{MissingZone, parse_timestamp};

/// Smallest number that is interpreted as milliseconds since 1970 (September 2001). Smaller numbers are
/// offsets.
const TIME_MS_MIN: i64 = 1_000_000_000_000;
/// Exclusive upper bound for times in milliseconds since 1970 (year 5138). Numbers beyond it are rejected,
/// because they look like microseconds or nanoseconds.
const TIME_MS_END: i64 = 100_000_000_000_000;
/// Error message for options that accept every kind of position.
pub const EXPECTED: &str = "expected earliest, latest, an offset, a time (2026-01-31, 2026-01-31T12:00:00Z, or milliseconds since 1970), \
                                   or how long ago (-1h, -30m)";

/// Parses a position. `expected` is the error message for invalid text.
pub fn parse(text: &str, expected: &str) -> Result<StartPosition, String> {
    parse_at(text, SystemClock.now(), expected)
}

fn parse_at(text: &str, now: TimestampMs, expected: &str) -> Result<StartPosition, String> {
    match text {
        "earliest" => return Ok(StartPosition::Earliest),
        "latest" => return Ok(StartPosition::Latest),
        _ => {}
    }
    if let Some(age) = text.strip_prefix('-')
        && let Ok(age) = humantime::parse_duration(age)
    {
        return Ok(StartPosition::Time(now.before(age)));
    }
    match text.parse::<i64>() {
        Ok(offset @ 0..TIME_MS_MIN) => Ok(StartPosition::Offset(Offset(offset))),
        Ok(time @ TIME_MS_MIN..TIME_MS_END) => Ok(StartPosition::Time(TimestampMs(time))),
        Ok(TIME_MS_END..) => {
            Err("too large for milliseconds since 1970: it looks like microseconds or nanoseconds".to_owned())
        }
        _ => parse_timestamp(text, MissingZone::MeansUtc)
            .map(StartPosition::Time)
            .ok_or_else(|| expected.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_documented_form_is_accepted() {
        let now = TimestampMs(10_000_000_000);
        for (text, expected) in [
            ("earliest", StartPosition::Earliest),
            ("latest", StartPosition::Latest),
            ("0", StartPosition::Offset(Offset(0))),
            ("123456", StartPosition::Offset(Offset(123_456))),
            ("1700000000000", StartPosition::Time(TimestampMs(1_700_000_000_000))),
            ("-1h", StartPosition::Time(TimestampMs(10_000_000_000 - 3_600_000))),
            ("-1h 30m", StartPosition::Time(TimestampMs(10_000_000_000 - 5_400_000))),
            ("2023-11-14T22:13:20Z", StartPosition::Time(TimestampMs(1_700_000_000_000))),
            ("2023-11-14T22:13:20.5z", StartPosition::Time(TimestampMs(1_700_000_000_500))),
            ("2023-11-15T00:13:20+02:00", StartPosition::Time(TimestampMs(1_700_000_000_000))),
            ("2023-11-14", StartPosition::Time(TimestampMs(1_699_920_000_000))),
            ("2023-11-14T22:13", StartPosition::Time(TimestampMs(1_699_999_980_000))),
            ("2023-11-14 22:13:20", StartPosition::Time(TimestampMs(1_700_000_000_000))),
            ("2023-11-14T16:43:20-05:30", StartPosition::Time(TimestampMs(1_700_000_000_000))),
            // Formats accepted by Kafka's tools.
            ("2023-11-14T22:13:20.000", StartPosition::Time(TimestampMs(1_700_000_000_000))),
            ("2023-11-14T22:13Z", StartPosition::Time(TimestampMs(1_699_999_980_000))),
            ("2023-11-14T22:13:20+0000", StartPosition::Time(TimestampMs(1_700_000_000_000))),
            ("2023-11-15T00:13+02", StartPosition::Time(TimestampMs(1_699_999_980_000))),
            ("2023-11-14 22:13:20.5 UTC", StartPosition::Time(TimestampMs(1_700_000_000_500))),
            ("2023-11-14 16:43:20 -0530", StartPosition::Time(TimestampMs(1_700_000_000_000))),
        ] {
            assert_eq!(parse_at(text, now, EXPECTED), Ok(expected), "{text}");
        }
    }

    #[test]
    fn microseconds_and_nanoseconds_are_rejected_with_their_unit() {
        for text in ["1766000000000000", "1766000000000000000"] {
            let error = parse_at(text, TimestampMs(0), EXPECTED).expect_err(text);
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
            let error = parse_at(text, TimestampMs(0), EXPECTED).expect_err(text);
            assert!(error.contains("expected earliest"), "{text}: {error}");
        }
    }
}
