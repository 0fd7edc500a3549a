//! Decides which points a copy keeps (S3). Ages count from the newest point, so a lost source makes none expire.

use std::time::Duration;

use highwater_types::RestorePointId;

/// All points of this time stay, so that a restore can start from the one that it has chosen.
const RECENT_MS: i64 = 10 * 60 * 1000;
const HOUR_MS: i64 = 60 * 60 * 1000;

/// Returns the points to delete. `points` are those of one cluster, oldest first.
pub(crate) fn expired(
    points: &[RestorePointId],
    last_consistent: Option<RestorePointId>,
    keep: Duration,
) -> Vec<RestorePointId> {
    let Some(newest) = points.last() else { return Vec::new() };
    let is_kept = |point: RestorePointId, next: RestorePointId| {
        let age_ms = newest.at.0.saturating_sub(point.at.0);
        let is_last_of_hour = point.at.0.div_euclid(HOUR_MS) != next.at.0.div_euclid(HOUR_MS);
        // The last point before an outage is the one to which the second site may have failed over.
        let precedes_outage = next.at.0.saturating_sub(point.at.0) > RECENT_MS;
        let is_within_keep = u128::from(age_ms.unsigned_abs()) <= keep.as_millis();
        age_ms <= RECENT_MS
            || Some(point) == last_consistent
            || (is_within_keep && (is_last_of_hour || precedes_outage))
    };
    points.windows(2).filter(|pair| !is_kept(pair[0], pair[1])).map(|pair| pair[0]).collect()
}

#[cfg(test)]
mod tests {
    use highwater_types::{ClusterId, PointNumber, TimestampMs};

    use super::*;

    fn point(minute: u32) -> RestorePointId {
        let (number, at) = (PointNumber(minute.into()), TimestampMs(i64::from(minute) * 60_000));
        RestorePointId { cluster: ClusterId(Default::default()), number, at, nonce: 0, is_restorable: true }
    }

    #[test]
    fn recent_points_stay_and_one_of_each_hour_the_last_before_an_outage_and_the_last_consistent_one() {
        let mut points = Vec::new();
        for minute in (0..=250).chain(270..=290) {
            points.push(point(minute));
            let expired = expired(&points, Some(point(7)), Duration::from_secs(2 * 60 * 60));
            points.retain(|point| !expired.contains(point));
        }
        assert_eq!(points, [7, 179, 239, 250].into_iter().chain(280..=290).map(point).collect::<Vec<_>>());
    }
}
