//! Metrics for the consumer groups coordinated by this node.

use highwater_gateway::calls::groups::lag::{GroupLag, GroupMetrics};

use super::family::Family;

/// Maximum number of per-partition lag metrics. Beyond this number, the lag is reported only per topic.
const LAGS_MAX: usize = 10_000;

/// Returns the metrics for the members and the lag of each group.
pub(super) fn families(figures: &GroupMetrics) -> Vec<Family> {
    let what = "Number of existing records not yet committed by each consumer group that this node coordinates";
    let members = Family::gauge(
        "highwater_group_members",
        "Number of members of each consumer group coordinated by this node, by group.",
    );
    let members = figures
        .members
        .iter()
        .fold(members, |family, (group, members)| family.with(vec![("group", group.clone())], *members as u64));
    let by_partition =
        Family::gauge("highwater_group_lag_records", format!("{what}, by group, topic and partition."));
    let labels = |of: &GroupLag| vec![("group", of.group.clone()), ("topic", of.topic.clone())];
    let shown = if figures.partition_count() <= LAGS_MAX { figures.lags.as_slice() } else { &[] };
    let shown = shown.iter().flat_map(|of| of.partitions.iter().map(move |partition| (of, partition)));
    let by_partition = shown.fold(by_partition, |family, (of, (index, lag))| {
        let mut labels = labels(of);
        labels.push(("partition", index.to_string()));
        family.with(labels, *lag)
    });
    let by_topic = Family::gauge("highwater_group_topic_lag_records", format!("{what}, by group and topic."));
    let by_topic = figures.lags.iter().fold(by_topic, |family, of| family.with(labels(of), of.total()));
    vec![members, by_partition, by_topic]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::family::text;

    fn lag(group: &str, topic: &str, partitions: Vec<(u32, u64)>) -> GroupLag {
        GroupLag { group: group.to_owned(), topic: topic.to_owned(), partitions }
    }

    #[test]
    fn the_lag_is_shown_by_partition_and_by_topic() {
        let figures = GroupMetrics {
            misses_lags: false,
            members: vec![("a \"b\"\n\\".to_owned(), 2)],
            lags: vec![lag("g", "clicks", vec![(0, 1)]), lag("g", "orders", vec![(0, 3), (1, 4)])],
        };
        let text = text(families(&figures));
        assert!(text.contains("highwater_group_members{group=\"a \\\"b\\\"\\n\\\\\"} 2\n"), "{text}");
        assert!(text.contains("_lag_records{group=\"g\",topic=\"orders\",partition=\"1\"} 4\n"), "{text}");
        assert!(text.contains("_topic_lag_records{group=\"g\",topic=\"orders\"} 7\n"), "{text}");
        assert!(text.contains("_topic_lag_records{group=\"g\",topic=\"clicks\"} 1\n"), "{text}");
    }

    #[test]
    fn with_too_many_partitions_the_lag_is_shown_by_topic_only() {
        let lags = vec![lag("g", "orders", (0..=10_000).map(|partition| (partition, 1)).collect())];
        let text = text(families(&GroupMetrics { lags, ..GroupMetrics::default() }));
        assert!(text.contains("_topic_lag_records{group=\"g\",topic=\"orders\"} 10001\n"));
        assert!(!text.contains("partition="));
    }
}
