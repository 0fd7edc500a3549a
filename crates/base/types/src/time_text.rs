//! Parses times in RFC 3339 and ISO 8601 formats. The time of day, or just its seconds, can be omitted.

use std::ops::Range;
use std::time::Duration;

use crate::TimestampMs;
use crate::moment::Moment;

/// A number in this range is probably a time in seconds since 1970, not an offset or a time in milliseconds.
/// The range covers the years 1973 to 2286.
const LIKELY_SECONDS: Range<i64> = 100_000_000..10_000_000_000;

/// How to treat a time without a time zone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MissingZone {
    MeansUtc,
    /// Used for times written by other programs, because these could be in any time zone.
    IsRejected,
}

/// Parses a duration such as `7d` or `1h 30m`. Units may be capitals, as in `7D`.
///
/// # Errors
/// Says what is wrong, and names the units.
pub fn parse_duration(text: &str) -> Result<Duration, humantime::DurationError> {
    humantime::parse_duration(text).or_else(|error| {
        // `M` alone has always meant months, so in `1H30M` it is not taken for minutes.
        let has_months = text.split(|c: char| !c.is_alphabetic()).any(|unit| unit == "M");
        if has_months { Err(error) } else { humantime::parse_duration(&text.to_lowercase()) }
    })
}

/// Converts a number that is probably a time in seconds since 1970. Returns `None` for all other numbers.
pub fn timestamp_from_seconds(number: i64) -> Option<TimestampMs> {
    LIKELY_SECONDS.contains(&number).then(|| TimestampMs(number * 1000))
}

/// Parses a time with a time zone. Returns `None` for anything else, and for times before 1970.
pub fn parse_zoned_timestamp(text: &str) -> Option<TimestampMs> {
    parse_timestamp(text, MissingZone::IsRejected)
}

/// Parses a time. A date alone means midnight, and a time without seconds means the start of the minute.
pub(crate) fn parse_timestamp(text: &str, missing_zone: MissingZone) -> Option<TimestampMs> {
    let is_complete =
        |moment: &Moment| moment.has_date && (moment.has_zone || missing_zone == MissingZone::MeansUtc);
    let start_ms = Moment::parse(text).filter(is_complete)?.start_nanos.div_euclid(1_000_000);
    i64::try_from(start_ms).ok().filter(|ms| *ms >= 0).map(TimestampMs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_written_by_a_program_must_name_its_zone() {
        assert_eq!(parse_zoned_timestamp("1970-01-01T00:00:00.123Z"), Some(TimestampMs(123)));
        assert_eq!(parse_zoned_timestamp("1970-01-01T00:00:00+01:00"), None, "before 1970");
        assert_eq!(parse_zoned_timestamp("1970-01-02T00:00:00"), None, "no zone");
    }

    #[test]
    fn numbers_from_1973_to_2286_are_recognized_as_seconds() {
        assert_eq!(timestamp_from_seconds(1_766_000_000), Some(TimestampMs(1_766_000_000_000)));
        assert_eq!(timestamp_from_seconds(99_999_999), None);
        assert_eq!(timestamp_from_seconds(1_766_000_000_000), None);
    }
}
