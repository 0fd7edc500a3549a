//! Operator settings for consumer groups. They are not replicated, so coordinators may use different values.

use std::time::Duration;

use crate::record::MemberDescription;

/// Timeouts and limits that a coordinator applies to all its groups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupsConfig {
    /// A member that sends no heartbeat for this long is fenced and removed
    /// (`group.consumer.session.timeout.ms`).
    pub session_timeout: Duration,
    /// Interval between a member's heartbeats. Must be well below the session timeout.
    pub heartbeat_interval: Duration,
    /// Minimum time between two assignment computations for the same group. The first change after a quiet
    /// period takes effect immediately. Further changes within the interval share one computation.
    pub assignment_interval: Duration,
    /// Retention period for unused offsets (`offsets.retention.minutes`).
    pub offsets_retention: Duration,
    /// Interval between checks for expired offsets.
    pub offsets_check_interval: Duration,
    /// Minimum session timeout of members that use the classic protocol (`group.min.session.timeout.ms`).
    pub classic_session_timeout_min: Duration,
    /// Maximum session timeout of members that use the classic protocol (`group.max.session.timeout.ms`).
    pub classic_session_timeout_max: Duration,
    /// How long the first rebalance of an empty classic group waits for more members
    /// (`group.initial.rebalance.delay.ms`). The default is long enough for the consumers that one program
    /// starts together. Kafka's default of 3 s would delay the first record of every single consumer.
    pub initial_rebalance_delay: Duration,
    /// Maximum number of members per group (`group.consumer.max.size`), at most
    /// [`highwater_types::limits::GROUP_MEMBERS_MAX`].
    pub members_max: usize,
}

impl GroupsConfig {
    /// Sets the session timeout, and sets the heartbeat interval to one fifth of it.
    #[must_use]
    pub fn with_session_timeout(self, session_timeout: Duration) -> Self {
        Self { session_timeout, heartbeat_interval: session_timeout / 5, ..self }
    }

    /// Returns the session timeout of a member.
    pub(crate) fn session_timeout_of(&self, member: &MemberDescription) -> Duration {
        let classic = member.classic.as_ref().map(|classic| classic.session_timeout);
        classic.or(member.session_timeout).unwrap_or(self.session_timeout)
    }
}

/// Timeouts and intervals that are set for a single group. They take precedence over [`GroupsConfig`], and do not
/// apply to members that use the classic protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct GroupTimeouts {
    /// See [`GroupsConfig::session_timeout`].
    pub session_timeout: Option<Duration>,
    /// See [`GroupsConfig::heartbeat_interval`].
    pub heartbeat_interval: Option<Duration>,
    /// See [`GroupsConfig::assignment_interval`].
    pub assignment_interval: Option<Duration>,
}

impl Default for GroupsConfig {
    fn default() -> Self {
        Self {
            session_timeout: Duration::from_secs(15),
            heartbeat_interval: Duration::from_secs(3),
            assignment_interval: Duration::from_millis(50),
            offsets_retention: Duration::from_secs(7 * 24 * 60 * 60),
            offsets_check_interval: Duration::from_secs(10 * 60),
            classic_session_timeout_min: Duration::from_secs(6),
            classic_session_timeout_max: Duration::from_secs(30 * 60),
            initial_rebalance_delay: Duration::from_millis(100),
            members_max: highwater_types::limits::GROUP_MEMBERS_MAX,
        }
    }
}
