//! Decides by time whether a member keeps up with its leader, as Kafka does. A number of entries or bytes would not do: a
//! thousand entries are a few milliseconds of one partition, and a month of another.
//!
//! The leader sets a mark at the end of its log, and measures how long the member takes to reach it. Then it sets the next mark.
//!
//! ```text
//!              has the whole log, or reaches a mark within CATCH_UP_TIME_MAX
//!   lags  ─────────────────────────────────────────────────────────────────▶  keeps up
//!         ◀─────────────────────────────────────────────────────────────────
//!              misses a mark for LAG_TIME_MAX; or new leader; or contact lost; or new incarnation
//! ```
//!
//! This costs nothing while entries are appended, but the leader has to sample the lag every few seconds.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_types::{NodeId, Term};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::liveness::SupportRun;

/// Time for which a member may lack an entry, or fail requests. A disk may be slow for a moment. Kafka's default is 30
/// seconds, but if the majority needs a member, writes wait for as long as it lags.
pub(crate) const LAG_TIME_MAX: Duration = Duration::from_secs(10);
/// Lag up to which a member has caught up. Lower than [`LAG_TIME_MAX`], so that a slow member does not go back and forth.
const CATCH_UP_TIME_MAX: Duration = Duration::from_secs(3);

/// A leader's term, and a period in which it has had contact with a member's node. What the leader knows about the member
/// holds only within one such period.
pub(crate) type Contact = (Term, Option<SupportRun>);

/// The lag of the other members of one group.
#[derive(Default)]
pub(crate) struct ReplicaLag(Mutex<BTreeMap<NodeId, Lag>>);

#[derive(Debug, Clone, Copy)]
struct Lag {
    contact: Contact,
    kept_up: bool,
    /// The end of the leader's log at an earlier time, unless the member had the whole log in the last sample.
    mark: Option<(u64, Instant)>,
}

impl Lag {
    fn keeps_up(&self) -> bool {
        self.kept_up && self.mark.is_none_or(|(_, set_at)| set_at.elapsed() < LAG_TIME_MAX)
    }
}

impl ReplicaLag {
    /// Notes where the logs of a member and of the leader end, both exclusive. Returns whether the member keeps up.
    /// The time for a new mark begins after `extra_time`, so that a member is not behind if the majority is as slow.
    pub(crate) fn sample(
        &self,
        member: NodeId,
        contact: Contact,
        stored: u64,
        end: u64,
        extra_time: Duration,
    ) -> bool {
        let (mut members, unknown) = (self.0.lock(), Lag { contact, kept_up: false, mark: None });
        let lag = members.entry(member).or_insert(unknown);
        if lag.contact != contact {
            *lag = unknown;
        }
        let next_mark = Some((end, Instant::now() + extra_time));
        (lag.kept_up, lag.mark) = match lag.mark {
            _ if stored >= end => (true, None),
            None => (lag.kept_up, next_mark),
            Some((mark, _)) if stored < mark => (lag.keeps_up(), lag.mark),
            Some((_, set_at)) => (lag.kept_up || set_at.elapsed() <= CATCH_UP_TIME_MAX, next_mark),
        };
        lag.keeps_up()
    }

    /// Forgets a member whose node has a new replica, which has to show for itself that it keeps up.
    pub(crate) fn forget(&self, member: NodeId) {
        self.0.lock().remove(&member);
    }

    /// Returns whether a member keeps up, according to the last sample.
    pub(crate) fn keeps_up(&self, member: NodeId, contact: Contact) -> bool {
        self.0.lock().get(&member).is_some_and(|lag| lag.contact == contact && lag.keeps_up())
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const MEMBER: NodeId = NodeId(2);
    const CONTACT: Contact = (Term(1), None);

    /// Each step has the seconds since the one before, the ends of the member's and the leader's log, and the verdict.
    async fn play(steps: &[(u64, u64, u64, bool)]) -> ReplicaLag {
        let lag = ReplicaLag::default();
        for step @ (seconds, stored, end, keeps_up) in steps {
            advance(Duration::from_secs(*seconds)).await;
            assert_eq!(lag.sample(MEMBER, CONTACT, *stored, *end, Duration::ZERO), *keeps_up, "{step:?}");
        }
        lag
    }

    #[tokio::test(start_paused = true)]
    async fn a_member_that_lacks_a_single_entry_for_long_lags() {
        play(&[(0, 5, 5, true), (3600, 5, 6, true), (9, 5, 6, true), (1, 5, 6, false), (1, 6, 6, true)]).await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_member_of_a_busy_group_keeps_up_without_ever_having_the_whole_log() {
        play(&[(0, 0, 9000, false), (1, 20_000, 29_000, true), (5, 90_000, 99_000, true)]).await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_member_that_has_worked_off_an_old_backlog_still_lags_by_the_new_one() {
        play(&[(0, 0, 900, false), (60, 900, 1200, false), (8, 1200, 1250, false), (2, 1250, 1260, true)])
            .await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_leader_takes_nothing_for_granted() {
        let (lag, later) = (play(&[(0, 5, 5, true)]).await, (Term(2), None));
        assert!(lag.keeps_up(MEMBER, CONTACT) && !lag.keeps_up(MEMBER, later));
        assert!(!lag.sample(MEMBER, later, 5, 900, Duration::ZERO));
    }
}
