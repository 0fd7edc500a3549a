//! Metrics for each topic: the records and bytes that this node receives and returns, and the size of the
//! topic's segments on this node.

use highwater_broker::{TopicMetrics, TrafficCounts};

use super::family::Family;

/// Maximum number of topics with metrics. If there are more topics, only those with the largest logs are
/// reported.
const TOPICS_MAX: usize = 2_000;

pub(super) fn families(mut topics: Vec<TopicMetrics>) -> Vec<Family> {
    if topics.len() > TOPICS_MAX {
        topics.sort_by_key(|topic| std::cmp::Reverse(topic.log_bytes));
        topics.truncate(TOPICS_MAX);
    }
    let counted = |family: Family, value: fn(&TrafficCounts) -> u64| {
        topics.iter().fold(family, |family, topic| family.with(by(topic), value(&topic.traffic)))
    };
    let counter = Family::counter::<&str>;
    let size = Family::gauge(
        "highwater_topic_log_bytes",
        "Total size of the topic's segments on this node, in bytes, by topic.",
    );
    let backlog_bytes = Family::gauge(
        "highwater_topic_compaction_backlog_bytes",
        "Size of the records that are due for compaction on this node, in bytes, by topic.",
    );
    let failures = Family::gauge(
        "highwater_topic_compaction_failures",
        "Number of replicas on this node whose last compaction failed, by topic.",
    );
    let index_lag = Family::gauge(
        "highwater_key_index_lag",
        "Number of offsets on this node that the index of keys does not cover yet, by keyed topic.",
    );
    let index_lags = topics.iter().filter_map(|topic| Some((topic, topic.key_index_lag?)));
    vec![
        counted(
            counter(
                "highwater_topic_produced_records_total",
                "Total number of records committed to partitions led by this node, by topic.",
            ),
            |counted| counted.records_in,
        ),
        counted(
            counter(
                "highwater_topic_produced_bytes_total",
                "Total size of the batches committed to partitions led by this node, in bytes as stored, by \
                 topic.",
            ),
            |counted| counted.bytes_in,
        ),
        counted(
            counter(
                "highwater_topic_consumed_records_total",
                "Total number of records that this node returned to consumers, by topic.",
            ),
            |counted| counted.records_out,
        ),
        counted(
            counter(
                "highwater_topic_consumed_bytes_total",
                "Total size of the batches that this node returned to consumers, in bytes as stored, by topic.",
            ),
            |counted| counted.bytes_out,
        ),
        topics.iter().fold(size, |family, topic| family.with(by(topic), topic.log_bytes)),
        topics
            .iter()
            .fold(backlog_bytes, |family, topic| family.with(by(topic), topic.compaction_backlog_bytes)),
        topics.iter().fold(failures, |family, topic| family.with(by(topic), topic.compaction_failures)),
        index_lags.fold(index_lag, |family, (topic, lag)| family.with(by(topic), lag)),
    ]
}

fn by(topic: &TopicMetrics) -> Vec<(&'static str, String)> {
    vec![("topic", topic.topic.clone())]
}
