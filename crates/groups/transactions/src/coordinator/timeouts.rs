//! Decides when an open transaction is aborted, and when an idle id is forgotten.

use std::time::Duration;

use highwater_types::TimestampMs;
use highwater_types::limits::{PRODUCER_EXPIRY_MS, TRANSACTIONAL_ID_EXPIRY_MS};

use super::{Coordinator, Now};
use crate::Status;
use crate::state::Change;

/// Ids expire after days, so a few more minutes do not matter, and an idle shard rarely wakes up.
pub(super) const EXPIRY_INTERVAL: Duration = Duration::from_secs(10 * 60);
/// A tick stops at this size, so that its records fit into an entry.
const TICK_BYTES_MAX: usize = 1 << 20;

impl Coordinator {
    /// Returns when [`Coordinator::tick`] and [`Coordinator::take_output`] must be called next.
    pub fn next_deadline(&self) -> Duration {
        let first_timeout = self.deadlines.first().map(|(at, _)| *at);
        first_timeout.into_iter().chain(self.log_at).fold(self.expire_at, Duration::min)
    }

    /// Aborts the transactions whose timeout is over, and forgets idle ids.
    pub fn tick(&mut self, now: Now) {
        while self.unlogged_bytes() < TICK_BYTES_MAX {
            if let Some((_, id)) = self.deadlines.first().filter(|(at, _)| *at <= now.uptime).cloned() {
                self.force_abort(now, &id);
            } else if self.expire_at <= now.uptime {
                self.expire_next(now);
            } else {
                return;
            }
        }
        // The next tick can go on only once these records are taken.
        self.log_at = Some(Duration::ZERO);
    }

    /// Forgets the id that has been idle the longest. Returns whether any id was idle.
    pub(super) fn expire_longest_idle(&mut self) -> bool {
        let Some((_, id)) = self.idle.pop_first() else { return false };
        assert!(!self.state.ids[&id].status.phase.is_unfinished(), "{id:?} expires before it has finished");
        self.log(Change::Expired { id });
        true
    }

    /// Forgets one expired id. If none is left, forgets the old markers of offsets, and schedules the next search.
    fn expire_next(&mut self, now: Now) {
        let ago = |ms: i64| TimestampMs(now.wall.0.saturating_sub(ms));
        if self.idle.first().is_some_and(|(since, _)| *since <= ago(TRANSACTIONAL_ID_EXPIRY_MS)) {
            self.expire_longest_idle();
            return;
        }
        self.expire_at = now.uptime + EXPIRY_INTERVAL;
        let until = ago(PRODUCER_EXPIRY_MS);
        if self.state.offsets.has_ends(until) {
            self.log(Change::OffsetEndsExpired { until });
        }
    }
}

/// Returns the uptime at which an unfinished transaction times out. The clocks of two coordinators can differ, but no
/// more than the whole timeout is ever left.
pub(super) fn deadline(now: Now, status: &Status) -> Duration {
    let age_ms = status.age_ms(now.wall).expect("the transaction is unfinished");
    now.uptime + Duration::from_millis(u64::from(status.timeout_ms).saturating_sub(age_ms))
}
