//! How long a consumer may hold a message without an outcome.

use std::time::Duration;

use highwater_routing::Queue;

/// RabbitMQ's default. In an ordered queue, a stuck message holds up all later ones of its key. Other queues have no
/// default, because programs such as Celery hold scheduled tasks for hours.
const ORDERED_DEFAULT_MS: u64 = 30 * 60 * 1000;
/// Ten years. Programs give huge numbers to turn the timeout off, and a clock cannot add all of them.
const TIMEOUT_MS_MAX: u64 = 10 * 365 * 24 * 60 * 60 * 1000;

/// Returns the timeout of a queue's consumer, which may have asked for its own. 0 turns it off.
pub fn consumer_timeout(queue: &Queue, own_ms: Option<u64>) -> Option<Duration> {
    let options = &queue.properties.options;
    let default_ms = options.order_by.is_some().then_some(ORDERED_DEFAULT_MS);
    let timeout_ms = own_ms.or(options.consumer_timeout_ms).or(default_ms)?;
    (1..=TIMEOUT_MS_MAX).contains(&timeout_ms).then(|| Duration::from_millis(timeout_ms))
}

#[cfg(test)]
mod tests {
    use highwater_routing::{HostName, OrderBy, QueueProperties, QueueType};

    use super::*;

    #[test]
    fn only_an_ordered_queue_has_a_default() {
        let mut queue = Queue::new(HostName::default(), "jobs", QueueProperties::default());
        queue.properties.options.queue_type = QueueType::Quorum;
        assert_eq!(consumer_timeout(&queue, None), None);
        queue.properties.options.order_by = Some(OrderBy::RoutingKey);
        assert_eq!(consumer_timeout(&queue, None), Some(Duration::from_secs(1800)));
        assert_eq!(consumer_timeout(&queue, Some(0)), None);
    }
}
