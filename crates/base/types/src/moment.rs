//! Reads dates and times as people type them, and as programs write them.

use jiff::civil::{self, DateTime, Time};
use jiff::fmt::temporal::Pieces;
use jiff::tz::Offset;

pub(crate) const EPOCH: DateTime = civil::datetime(1970, 1, 1, 0, 0, 0, 0);
const SECOND_NANOS: i128 = 1_000_000_000;

/// A date, a time of day or both. It lasts as long as its last digit says: a date is a whole day.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Moment {
    /// Its start, since 1970 in UTC, or since midnight if it has no date.
    pub start_nanos: i128,
    /// Its length.
    pub length_nanos: i128,
    /// False for a time of day.
    pub has_date: bool,
    /// Without one, it counts as UTC.
    pub has_zone: bool,
}

impl Moment {
    /// Reads `2026-05-01`, `2026-05-01 12:00`, `2026-05-01T12:00:00.250+02:00` or `12:00:00`.
    pub fn parse(text: &str) -> Option<Self> {
        let has_date = text.as_bytes().get(2) != Some(&b':');
        // This keeps numbers, and most other texts, from the allocation below.
        if has_date && text.as_bytes().get(4) != Some(&b'-') {
            return None;
        }
        let (date, rest) =
            if has_date { text.split_at_checked("2026-05-01".len())? } else { ("1970-01-01", text) };
        let rest = rest
            .strip_prefix(['T', 't', ' '])
            .or((!has_date || !rest.starts_with(is_in_clock)).then_some(rest))?;
        let (clock, zone) = rest.split_at(rest.find(|sign| !is_in_clock(sign)).unwrap_or(rest.len()));
        // ISO 8601 has neither a space before the zone, nor its name, nor a zone after a date.
        let zone = if zone.trim_start() == "UTC" { "Z" } else { zone.trim_start() };
        let (clock, length_nanos) = match clock.len() {
            0 if matches!(zone, "" | "Z" | "z") && !text.ends_with(['T', 't']) => {
                ("00:00", 24 * 60 * 60 * SECOND_NANOS)
            }
            5 => (clock, 60 * SECOND_NANOS),
            8 => (clock, SECOND_NANOS),
            bytes => (clock, SECOND_NANOS / 10_i128.pow(bytes.checked_sub("12:00:00.".len())?.min(9) as u32)),
        };
        let iso = format!("{date}T{}{zone}", &clock[..clock.len().min("12:00:00.123456789".len())]);
        let pieces = Pieces::parse(&iso).ok().filter(|pieces| pieces.time_zone_annotation().is_none())?;
        let local = pieces.date().to_datetime(pieces.time().unwrap_or(Time::midnight()));
        // ISO 8601 allows offsets that no place has.
        let ahead = Some(pieces.to_numeric_offset().map_or(0, Offset::seconds))
            .filter(|ahead| ahead.abs() < 24 * 60 * 60)?;
        let start_nanos = local.duration_since(EPOCH).as_nanos() - i128::from(ahead) * SECOND_NANOS;
        Some(Self { start_nanos, length_nanos, has_date, has_zone: !zone.is_empty() })
    }
}

fn is_in_clock(sign: char) -> bool {
    sign.is_ascii_digit() || ":.".contains(sign)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_spelling_names_its_start_and_its_length() {
        const DAY: i128 = 86_400;
        for (text, start_ms, length_ms) in [
            ("1970-01-02", DAY * 1000, DAY * 1000),
            ("1970-01-02 UTC", DAY * 1000, DAY * 1000),
            ("1970-01-01 00:01", 60_000, 60_000),
            ("1970-01-01t00:00:01z", 1000, 1000),
            ("1970-01-01T02:00:00.250+02:00", 250, 1),
            ("1970-01-01 02:00:00 +0200", 0, 1000),
            ("1970-01-01T00:00-01", 3_600_000, 60_000),
            ("00:00:05", 5000, 1000),
            ("9999-12-31T23:59:59Z", 253_402_300_799_000, 1000),
        ] {
            let moment = Moment::parse(text).expect(text);
            assert_eq!(
                (moment.start_nanos, moment.length_nanos),
                (start_ms * 1_000_000, length_ms * 1_000_000),
                "{text}"
            );
        }
        for text in [
            "",
            "20260501",
            "2026-02-30",
            "2026-05-01 12",
            "2026-05-0112:00",
            "2026-05-01 25:00",
            "2026-05-01 later",
            "2026-05-01T",
            "2026-05-01T12:00+24",
            "2026-05-01T12:00-25",
            "ä:ö",
        ] {
            assert_eq!(Moment::parse(text), None, "{text}");
        }
    }
}
