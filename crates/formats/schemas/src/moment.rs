//! Dates and times as decoded records show them.

use prost_types::Timestamp;

pub(crate) const SECOND_NANOS: i128 = 1_000_000_000;
pub(crate) const DAY_NANOS: i128 = 86_400 * SECOND_NANOS;

/// Returns RFC 3339 in UTC, or `None` outside of the years 1 to 9999.
pub(crate) fn to_rfc_3339(nanos: i128) -> Option<String> {
    let seconds = i64::try_from(nanos.div_euclid(SECOND_NANOS)).ok()?;
    let time = Timestamp { seconds, nanos: nanos.rem_euclid(SECOND_NANOS) as i32 };
    (-62_135_596_800..=253_402_300_799).contains(&seconds).then(|| time.to_string())
}
