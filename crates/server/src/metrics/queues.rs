//! Metrics for the queues on this node. There is one value per queue, however many messages it has, and
//! [`QUEUES_MAX`](highwater_types::limits::QUEUES_MAX) limits the number of queues.

use std::collections::BTreeMap;

use highwater_broker::{Broker, QueueMetrics};
use highwater_queues::QueueEngine;
use highwater_types::{TimestampMs, TopicId};

use super::family::Family;

/// In the order of [`highwater_queues::QueueCounts`].
const QUEUE_COUNTERS: [(&str, &str); 4] = [
    (
        "highwater_queue_published_messages_total",
        "Number of messages that this node has stored as the leader of a queue or stream, by queue.",
    ),
    (
        "highwater_queue_delivered_messages_total",
        "Number of messages delivered to the clients of this node, by queue.",
    ),
    (
        "highwater_queue_acknowledged_messages_total",
        "Number of messages that the clients of this node have acknowledged, by queue. Rejections and automatic \
         acknowledgements do not count.",
    ),
    (
        "highwater_queue_redelivered_messages_total",
        "Number of delivered messages that a consumer may have received before, by queue.",
    ),
];
/// In the order of [`highwater_queues::ExchangeCounts`].
const EXCHANGE_COUNTERS: [(&str, &str); 2] = [
    (
        "highwater_exchange_received_messages_total",
        "Number of messages that the clients of this node have published, by exchange.",
    ),
    (
        "highwater_exchange_routed_messages_total",
        "Number of copies of received messages that were routed to a queue or delayed, by exchange.",
    ),
];

/// Returns the length of each queue, its number of consumers, and the age of its oldest waiting message.
/// `oldest` contains the timestamps of these messages by topic.
pub(super) fn families(
    queues: &[QueueMetrics],
    oldest: &BTreeMap<TopicId, TimestampMs>,
    now: TimestampMs,
) -> Vec<Family> {
    let gauge = |name, meaning: &str, value: &dyn Fn(&QueueMetrics) -> u64| {
        let family = Family::gauge(name, meaning);
        let by = |queue: &QueueMetrics| labels(queue.host.as_str(), "queue", &queue.queue);
        queues.iter().fold(family, |family, queue| family.with(by(queue), value(queue)))
    };
    let age_seconds = |queue: &QueueMetrics| {
        // The queue may have become empty since the upkeep has looked at it.
        let timestamp = oldest.get(&queue.topic).filter(|_| queue.length.waiting > 0);
        timestamp.map_or(0, |timestamp| u64::try_from((now.0 - timestamp.0) / 1000).unwrap_or_default())
    };
    vec![
        gauge(
            "highwater_queue_waiting_messages",
            "Number of messages that wait for a consumer, in each queue coordinated by this node, by queue.",
            &|queue| queue.length.waiting,
        ),
        gauge(
            "highwater_queue_held_messages",
            "Number of unacknowledged messages that consumers hold, in each queue coordinated by this node, by \
             queue.",
            &|queue| queue.length.held,
        ),
        gauge(
            "highwater_queue_stranded_messages",
            "Number of the held messages whose dead letters wait for a route or for room, in each queue \
             coordinated by this node, by queue.",
            &|queue| queue.stranded,
        ),
        gauge(
            "highwater_queue_consumers",
            "Number of consumers of each queue coordinated by this node, by queue.",
            &|queue| queue.length.consumers,
        ),
        gauge(
            "highwater_queue_oldest_message_seconds",
            "Age of the oldest message that waits for a consumer, in seconds, in each queue coordinated by this \
             node, by queue. 0 if no message waits. A queue without consumers can take up to a minute to \
             show the age of its first message.",
            &age_seconds,
        ),
    ]
}

/// Returns the backlog behind open transactions. The replicas of a queue know it, but its coordinator does not.
pub(super) fn blocked(broker: &Broker) -> Family {
    let mut family = Family::gauge(
        "highwater_queue_blocked_messages",
        "Upper bound of the confirmed messages behind an open transaction, in each queue with a replica on this \
         node, by queue.",
    );
    let queues = broker.queues().queues();
    for found in queues.iter().filter(|found| found.queue.properties.exclusive_to.is_none()) {
        if let Some(ends) = broker.partitions().log_ends(found.queue.partition()) {
            family = family
                .with(labels(found.queue.host.as_str(), "queue", &found.queue.name), ends.blocked_records());
        }
    }
    family
}

/// Streams have metrics of their own, because alerts take a queue that keeps growing for a fault.
pub(super) async fn streams(engine: &QueueEngine) -> [Family; 2] {
    let mut messages = Family::gauge(
        "highwater_stream_messages",
        "Number of messages in each stream led by this node, by queue.",
    );
    let mut consumers = Family::gauge(
        "highwater_stream_consumers",
        "Number of consumers of each stream led by this node, by queue.",
    );
    for (stream, length) in engine.stream_lengths().await {
        let by = labels(stream.host.as_str(), "queue", &stream.name);
        messages = messages.with(by.clone(), length.waiting);
        consumers = consumers.with(by, length.consumers);
    }
    [messages, consumers]
}

/// Returns the counters of the queues and exchanges whose messages have passed this node.
pub(super) fn traffic(engine: &QueueEngine) -> Vec<Family> {
    let (mut queues, exchanges) = (engine.counted_queues(), engine.counted_exchanges());
    queues.retain(|(queue, _)| queue.properties.exclusive_to.is_none());
    let of_queues = QUEUE_COUNTERS.into_iter().enumerate().map(|(index, (name, meaning))| {
        queues.iter().fold(Family::counter(name, meaning), |family, (queue, counts)| {
            family.with(labels(queue.host.as_str(), "queue", &queue.name), counts[index])
        })
    });
    let of_exchanges = EXCHANGE_COUNTERS.into_iter().enumerate().map(|(index, (name, meaning))| {
        exchanges.iter().fold(Family::counter(name, meaning), |family, ((host, exchange), counts)| {
            // Prometheus drops an empty label.
            let exchange: &str = if exchange.is_empty() { "amq.default" } else { exchange };
            family.with(labels(host.as_str(), "exchange", exchange), counts[index])
        })
    });
    of_queues.chain(of_exchanges).collect()
}

/// The host `/` has no label. One more label would end the series that earlier versions have begun.
fn labels(host: &str, kind: &'static str, name: &str) -> Vec<(&'static str, String)> {
    let mut labels = vec![(kind, name.to_owned())];
    labels.extend((host != "/").then(|| ("vhost", host.to_owned())));
    labels
}

#[cfg(test)]
mod tests {
    use highwater_consumer_groups::share::QueueLength;
    use uuid::Uuid;

    use super::*;
    use crate::metrics::family::text;

    #[test]
    fn an_empty_queue_has_no_old_message() {
        let queue = |name: &str, topic, waiting| QueueMetrics {
            host: "/".into(),
            queue: name.into(),
            topic: TopicId(Uuid::from_u128(topic)),
            length: QueueLength { waiting, held: 2, consumers: 1 },
            stranded: 0,
        };
        let queues = [queue("busy", 1, 7), queue("empty", 2, 0), queue("new", 3, 1)];
        let oldest = [1, 2].map(|topic| (TopicId(Uuid::from_u128(topic)), TimestampMs(5000)));
        let shown = text(families(&queues, &oldest.into(), TimestampMs(65_999)));
        for line in [
            "highwater_queue_waiting_messages{queue=\"busy\"} 7\n",
            "highwater_queue_held_messages{queue=\"empty\"} 2\n",
            "highwater_queue_consumers{queue=\"new\"} 1\n",
            "highwater_queue_oldest_message_seconds{queue=\"busy\"} 60\n",
            "highwater_queue_oldest_message_seconds{queue=\"empty\"} 0\n",
            "highwater_queue_oldest_message_seconds{queue=\"new\"} 0\n",
        ] {
            assert!(shown.contains(line), "{line} is not in {shown}");
        }
    }
}
