//! The times to live that policies gave a queue in the past.
//!
//! RabbitMQ fixes a message's expiry when it arrives. A record has only its timestamp, so its queue remembers what
//! applied then. The queue's own time to live has no such history, because `queue alter` changes it for all messages.

use highwater_types::TimestampMs;

use crate::queue::Queue;

/// Every node has the history of every queue in memory. Beyond this, the two oldest periods become one.
const PERIODS_MAX: usize = 16;

/// A period that has ended with a change of a queue's policies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EarlierTtl {
    /// End of the period (inclusive).
    pub until: TimestampMs,
    /// `None` if no policy had a time to live.
    pub ttl_ms: Option<u64>,
}

impl Queue {
    /// Returns the queue's time to live for a message with this timestamp.
    pub fn message_ttl_ms_at(&self, arrival: TimestampMs) -> Option<u64> {
        match self.properties.earlier_ttls.iter().find(|period| arrival <= period.until) {
            Some(period) => period.ttl_ms.into_iter().chain(self.own_options().message_ttl_ms).min(),
            None => self.properties.options.message_ttl_ms,
        }
    }

    /// Returns the queue with one more period, if its policies had another time to live in `before`.
    pub(crate) fn with_ttl_of(&self, before: &Self, until: TimestampMs) -> Option<Self> {
        let (old, new) = (before.policy_ttl_ms(), self.policy_ttl_ms());
        if old == new || self.topic != before.topic {
            return None;
        }
        let mut queue = self.clone();
        let periods = &mut queue.properties.earlier_ttls;
        periods.push(EarlierTtl { until, ttl_ms: old });
        // Operators raise or delete a policy with a prefix to save a backlog.
        if before.policy().is_some_and(|policy| policy.rule.is_none()) {
            periods.iter_mut().for_each(|period| period.ttl_ms = longer(period.ttl_ms, new));
        }
        if periods.len() > PERIODS_MAX {
            let oldest = periods.remove(0);
            let next = &mut periods[0];
            *next =
                EarlierTtl { until: oldest.until.max(next.until), ttl_ms: longer(oldest.ttl_ms, next.ttl_ms) };
        }
        Some(queue)
    }

    fn policy_ttl_ms(&self) -> Option<u64> {
        self.policies().filter_map(|policy| policy.settings.message_ttl_ms).min()
    }
}

fn longer(a: Option<u64>, b: Option<u64>) -> Option<u64> {
    Some(a?.max(b?))
}
