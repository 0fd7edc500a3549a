//! Dates and times as people type them, and as decoded records show them.

use prost_types::Timestamp;

pub(crate) const SECOND_NANOS: i128 = 1_000_000_000;
pub(crate) const DAY_NANOS: i128 = 86_400 * SECOND_NANOS;
const DATE_BYTES: usize = "2026-05-01".len();
const MINUTE_BYTES: usize = "12:00".len();
const SECOND_BYTES: usize = "12:00:00".len();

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
        let (date, time) = if has_date { text.split_at_checked(DATE_BYTES)? } else { ("1970-01-01", text) };
        // This also keeps most other texts from the allocation below.
        if date.as_bytes()[4] != b'-' || !date.starts_with(|first: char| first.is_ascii_digit()) {
            return None;
        }
        let time = if has_date && !time.is_empty() { time.strip_prefix(['T', 't', ' '])? } else { time };
        let clock_bytes =
            time.find(|it: char| !it.is_ascii_digit() && !":.".contains(it)).unwrap_or(time.len());
        let (clock, zone) = time.split_at(clock_bytes);
        let (missing, length_nanos) = match clock.len() {
            0 if zone.is_empty() => ("00:00:00", DAY_NANOS),
            MINUTE_BYTES => (":00", 60 * SECOND_NANOS),
            SECOND_BYTES => ("", SECOND_NANOS),
            bytes => ("", SECOND_NANOS / 10_i128.pow(bytes.checked_sub(SECOND_BYTES + 1)?.min(9) as u32)),
        };
        let zone = zone.trim_start();
        let offset = if zone == "UTC" { "Z" } else { zone };
        let Timestamp { seconds, nanos } = format!("{date}T{clock}{missing}{offset}").parse().ok()?;
        let start_nanos = i128::from(seconds) * SECOND_NANOS + i128::from(nanos);
        Some(Self { start_nanos, length_nanos, has_date, has_zone: !zone.is_empty() })
    }
}

/// Returns RFC 3339 in UTC, or `None` outside of the years 1 to 9999.
pub(crate) fn to_rfc_3339(nanos: i128) -> Option<String> {
    let seconds = i64::try_from(nanos.div_euclid(SECOND_NANOS)).ok()?;
    let time = Timestamp { seconds, nanos: nanos.rem_euclid(SECOND_NANOS) as i32 };
    (-62_135_596_800..=253_402_300_799).contains(&seconds).then(|| time.to_string())
}
