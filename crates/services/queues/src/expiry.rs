//! When messages expire, and which ones the upkeep of their queue must know about.

use highwater_amqp_wire::Properties;
use highwater_routing::{Overflow, Queue};
use highwater_types::{Clock, TimestampMs};

/// After a shorter stop, messages expire by the machine's clock at once. Stale ones would be delivered after each outage.
const DOUBTFUL_STOP_MS: i64 = 86_400_000;
/// Time after which an expiry that is in doubt is looked at again.
const DOUBT_INTERVAL_MS: i64 = 60_000;

/// Returns the time to live of a message in a queue: the lower of the queue's and its own. As in RabbitMQ, messages
/// in a stream have none. A message without a timestamp counts as new.
pub(crate) fn time_to_live_ms(
    queue: &Queue,
    properties: &Properties,
    published_at_ms: Option<i64>,
) -> Option<u64> {
    let own = properties.expiration.as_ref().and_then(|ttl| ttl.as_str()?.parse::<u64>().ok());
    let of_queue = queue.message_ttl_ms_at(TimestampMs(published_at_ms.unwrap_or(i64::MAX)));
    [own, of_queue].into_iter().flatten().min().filter(|_| !queue.is_stream())
}

/// Returns the time at which a message expires.
pub(crate) fn expires_at(
    clock: &dyn Clock,
    queue: &Queue,
    properties: &Properties,
    published_at_ms: Option<i64>,
) -> Option<TimestampMs> {
    let (ttl, published_at) = (time_to_live_ms(queue, properties, published_at_ms)?, published_at_ms?);
    let at = TimestampMs(published_at.saturating_add_unsigned(ttl));
    Some(unless_in_doubt(clock, TimestampMs(published_at), at))
}

/// Postpones an expiry that rests only on a long stop of the node, because its clock may be wrong instead.
fn unless_in_doubt(clock: &dyn Clock, published_at: TimestampMs, at: TimestampMs) -> TimestampMs {
    let now = clock.now();
    let is_in_doubt =
        |trusted: TimestampMs| (published_at..at).contains(&trusted) && now.0 - trusted.0 > DOUBTFUL_STOP_MS;
    if at <= now && clock.trusted().is_some_and(is_in_doubt) {
        TimestampMs(now.0 + DOUBT_INTERVAL_MS)
    } else {
        at
    }
}

/// Returns whether the queue's upkeep must know about a message: because the message or another one can leave the queue
/// without a consumer, or because the queue has priorities.
pub(crate) fn needs_upkeep(queue: &Queue, properties: &Properties) -> bool {
    let options = &queue.properties.options;
    let drops_oldest = options.overflow == Overflow::DropHead;
    let has_limit = options.messages_max.is_some() || options.bytes_max.is_some();
    (drops_oldest && has_limit)
        || options.priority_max.is_some()
        || time_to_live_ms(queue, properties, None).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 86_400_000;
    const STOPPED: i64 = 100 * DAY;

    struct StartedAfter(i64);

    impl Clock for StartedAfter {
        fn now(&self) -> TimestampMs {
            TimestampMs(STOPPED + self.0)
        }

        fn trusted(&self) -> Option<TimestampMs> {
            Some(TimestampMs(STOPPED))
        }
    }

    #[test]
    fn a_start_with_a_clock_that_is_days_ahead_expires_only_what_it_has_seen_expire() {
        let is_expired = |stop, published_at, ttl| {
            let clock = StartedAfter(stop);
            unless_in_doubt(&clock, TimestampMs(published_at), TimestampMs(published_at + ttl)) <= clock.now()
        };
        assert!(!is_expired(20 * DAY, STOPPED - DAY, 7 * DAY));
        assert!(is_expired(20 * DAY, STOPPED - 8 * DAY, 7 * DAY), "it had expired before the stop");
        assert!(is_expired(20 * DAY, STOPPED + 20 * DAY - 5000, 1000), "it was published after the start");
        assert!(is_expired(DAY / 24, STOPPED - 1000, 60_000), "an outage counts");
    }
}
