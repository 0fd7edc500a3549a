//! Warns about possible data loss after a power failure. Topics with `durability=memory` acknowledge batches
//! before they are on disk, so the newest batches may be lost.
//!
//! If a partition has a single replica, new records reuse the lost offsets, in a new leader epoch. If it has
//! several, a replica that lost records must catch up from the others before it participates again.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use highwater_consensus::RaftGroup;
use highwater_controller::MetadataImage;
use highwater_types::{Durability, Gather as _, Offset, PartitionId, PartitionIndex};

use super::LocalReplicas;

/// Maximum number of partitions named in one warning. A topic may have thousands.
const PARTITIONS_NAMED_MAX: usize = 32;

impl LocalReplicas {
    /// Logs up to two warnings for each topic with `durability=memory`. Must be called if the page cache might
    /// have been lost since the node last ran.
    ///
    /// The first warning lists the partitions without another replica, each with the offset at which its log
    /// continues. It includes empty partitions, because they might have lost all their records. The second
    /// warning says how many replicas on this node must catch up before they participate again.
    pub fn warn_of_power_loss(&self, image: &MetadataImage) {
        let groups: BTreeMap<PartitionId, RaftGroup> = self.groups().into_iter().gather();
        for topic in image.topics().filter(|topic| topic.config.durability == Durability::Memory) {
            let ids = (0..topic.partition_count()).map(PartitionIndex);
            let held: Vec<(PartitionIndex, &RaftGroup)> = ids
                .filter_map(|index| Some((index, groups.get(&PartitionId { topic: topic.id, index })?)))
                .collect();
            let in_doubt = held.iter().filter(|(_, group)| group.is_in_doubt()).count();
            let is_alone = |group: &RaftGroup| group.status().voters.iter().all(|voters| voters.len() == 1);
            let ends: Vec<_> = held
                .iter()
                .filter(|(_, group)| is_alone(group))
                .map(|(index, group)| (*index, group.log().watermarks().high_watermark()))
                .collect();
            let name = topic.name.as_str();
            if !ends.is_empty() {
                tracing::warn!(
                    topic = name,
                    "what was not synced may be lost, and '{name}' has durability=memory: records acknowledged shortly before may be gone; in a new epoch the log continues at {}",
                    render(&ends)
                );
            }
            if in_doubt > 0 {
                tracing::warn!(
                    topic = name,
                    in_doubt,
                    "what was not synced may be lost, and '{name}' has durability=memory: its replicas here take part again when they have caught up with those of other nodes"
                );
            }
        }
    }
}

fn render(ends: &[(PartitionIndex, Offset)]) -> String {
    let mut text = String::new();
    for (place, (index, end)) in ends.iter().take(PARTITIONS_NAMED_MAX).enumerate() {
        let separator = if place == 0 { "" } else { ", " };
        // Writing to a string cannot fail.
        let _ = write!(text, "{separator}offset {end} (partition {index})");
    }
    let unnamed = ends.len().saturating_sub(PARTITIONS_NAMED_MAX);
    if unnamed > 0 {
        let _ = write!(text, " and {unnamed} more");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warning_names_each_partition_with_its_end_up_to_a_limit() {
        let ends =
            |count| (0..count).map(|n| (PartitionIndex(n), Offset(i64::from(n) * 10))).collect::<Vec<_>>();
        assert_eq!(render(&ends(2)), "offset 0 (partition 0), offset 10 (partition 1)");
        assert!(render(&ends(5000)).ends_with(" and 4968 more"));
    }
}
