//! Parses times in RFC 3339 and ISO 8601 formats. The time of day, or just its seconds, can be omitted.

use std::ops::Range;
use std::time::{Duration, UNIX_EPOCH};

use crate::TimestampMs;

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
    const MIDNIGHT: &str = "T00:00:00";
    let (local, ahead_ms) = match split_zone(text) {
        Some(split) => split,
        None if missing_zone == MissingZone::MeansUtc => (text, 0),
        None => return None,
    };
    let local = local.replacen(' ', "T", 1);
    let missing = match local.len() {
        // "2026-01-31"
        10 => MIDNIGHT,
        // "2026-01-31T12:00"
        16 => &MIDNIGHT[6..],
        _ => "",
    };
    let time = humantime::parse_rfc3339(&format!("{local}{missing}Z")).ok()?;
    let since_epoch = time.duration_since(UNIX_EPOCH).ok()?;
    let local_ms = i64::try_from(since_epoch.as_millis()).ok()?;
    local_ms.checked_sub(ahead_ms).filter(|utc| *utc >= 0).map(TimestampMs)
}

/// Splits off the time zone: `Z`, `UTC`, `+02:00`, `+0200` or `+02`. Returns the remaining text and the
/// zone's UTC offset in milliseconds.
fn split_zone(text: &str) -> Option<(&str, i64)> {
    const DAY: usize = "2026-01-31".len();
    if let Some(local) = text.strip_suffix(['Z', 'z']).or_else(|| text.strip_suffix("UTC")) {
        return Some((local.trim_end(), 0));
    }
    // Hyphens in the date do not start a time zone.
    let at = text.rfind(['+', '-']).filter(|at| *at > DAY)?;
    let (local, zone) = text.split_at(at);
    let sign = if zone.starts_with('-') { -1 } else { 1 };
    let digits = match zone.as_bytes()[1..] {
        [_, _, b':', _, _] => zone[1..].replace(':', ""),
        [_, _, _, _] => zone[1..].to_owned(),
        [_, _] => format!("{}00", &zone[1..]),
        _ => return None,
    };
    let number = digits.parse::<i64>().ok().filter(|_| digits.bytes().all(|byte| byte.is_ascii_digit()))?;
    let (hours, minutes) = (number / 100, number % 100);
    (hours < 24 && minutes < 60).then_some((local.trim_end(), sign * (hours * 60 + minutes) * 60_000))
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
