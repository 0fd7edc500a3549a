//! The differences between two metadata images. Nodes use them to start and stop partitions without checking
//! every partition.

use std::iter;
use std::sync::Arc;

use highwater_types::{NodeId, PartitionId, PartitionIndex, TopicId};

use crate::cluster::MetadataVersion;
use crate::image::MetadataImage;
use crate::node::{NodeMode, NodeRecord};
use crate::partition::{PartitionPhase, PartitionRecord};
use crate::topic::TopicRecord;

/// A change to the metadata. The new image contains the details.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum MetadataChange {
    /// The cluster was created.
    ClusterBorn,
    /// The cluster was recovered from a single surviving node and has a new id.
    ClusterRecovered,
    /// The cluster's feature level was raised.
    FeatureLevelRaised,
    /// A node was registered, or its registration, its trouble or the consent to its replacement changed.
    NodeChanged(NodeId),
    /// A node registered with a wiped or replaced data directory. Its previous data is lost, so the node can no
    /// longer honor its votes and acknowledgements in Raft groups. Other parts of its registration may have
    /// changed as well.
    NodeReborn(NodeId),
    /// A node's mode changed.
    NodeModeChanged(NodeId),
    /// A node was removed from the cluster.
    NodeRemoved(NodeId),
    /// A topic was created, or a deleted one was brought back.
    TopicCreated(TopicId),
    /// A topic's settings changed.
    TopicConfigChanged(TopicId),
    /// Partitions were added to a topic.
    PartitionsAdded {
        /// Topic that the partitions were added to.
        topic: TopicId,
        /// First new partition. All partitions after it are new as well.
        first: PartitionIndex,
    },
    /// A partition's Raft group was initialized.
    PartitionReady(PartitionId),
    /// The target replicas of a partition, their order, or its pin changed.
    PartitionReassigned(PartitionId),
    /// A partition's Raft group has reached its target membership.
    PartitionSettled(PartitionId),
    /// A partition's Raft group has reached its target membership, which no longer includes `node`. That node
    /// is allowed to delete the partition's data once its metadata is up to date and
    /// [`PartitionRecord::is_held_by`] returns false. The node checks this condition when it receives the
    /// change. It also checks it after each restart, even if the change is not reported again.
    PartitionLeft {
        /// Reassigned partition.
        partition: PartitionId,
        /// Node that left the group.
        node: NodeId,
    },
    /// A topic was deleted. Nodes stop serving it but keep its data for the grace period.
    TopicDeleted(TopicId),
    /// A deleted topic can no longer be brought back.
    TopicPurged(TopicId),
    /// A node no longer holds a copy of a deleted topic's data. Other nodes still do.
    TopicDataRemoved {
        /// Deleted topic.
        topic: TopicId,
        /// Node that no longer holds a copy.
        node: NodeId,
    },
    /// The record of a deleted topic was removed. Nodes must not take this as permission to delete data.
    TopicForgotten(TopicId),
    /// A block of producer ids was allocated.
    ProducerIdsAllocated,
    /// Users, access rules, quotas or certificate revocations changed.
    AccessChanged,
    /// Virtual hosts or their contents changed.
    RoutingChanged,
    /// Settings of groups or nodes changed.
    SettingsChanged,
    /// The bucket was claimed, or a restore point was recorded, used or given up.
    BackupChanged,
}

/// The differences between two metadata versions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MetadataDelta {
    /// Version before the changes.
    pub from: MetadataVersion,
    /// Version after the changes. Equal to `from` if nothing changed.
    pub to: MetadataVersion,
    /// Individual changes, sorted.
    pub changes: Vec<MetadataChange>,
}

impl MetadataDelta {
    /// Computes the changes between two images of the same cluster. Intermediate states are not reported.
    /// Used by nodes that catch up from a snapshot.
    pub fn between(old: &MetadataImage, new: &MetadataImage) -> Self {
        let mut changes = Vec::new();
        match (old.cluster(), new.cluster()) {
            (None, Some(_)) => changes.push(MetadataChange::ClusterBorn),
            (Some(before), Some(after)) => {
                if before.id != after.id {
                    changes.push(MetadataChange::ClusterRecovered);
                }
                if before.feature_level != after.feature_level {
                    changes.push(MetadataChange::FeatureLevelRaised);
                }
            }
            _ => {}
        }
        node_changes(old, new, &mut changes);
        if !old.shares_topics_with(new) {
            topic_changes(old, new, &mut changes);
            deleted_topic_changes(old, new, &mut changes);
        }
        if old.next_producer_id() != new.next_producer_id() {
            changes.push(MetadataChange::ProducerIdsAllocated);
        }
        if old.access() != new.access() {
            changes.push(MetadataChange::AccessChanged);
        }
        if old.hosts() != new.hosts() {
            changes.push(MetadataChange::RoutingChanged);
        }
        if old.backup() != new.backup() {
            changes.push(MetadataChange::BackupChanged);
        }
        if old.settings() != new.settings() {
            changes.push(MetadataChange::SettingsChanged);
        }
        changes.sort_unstable();
        Self { from: old.version(), to: new.version(), changes }
    }
}

fn node_changes(old: &MetadataImage, new: &MetadataImage, changes: &mut Vec<MetadataChange>) {
    for node in new.nodes() {
        let Some(before) = old.node(node.id) else {
            changes.push(MetadataChange::NodeChanged(node.id));
            if node.mode != NodeMode::Serving {
                changes.push(MetadataChange::NodeModeChanged(node.id));
            }
            continue;
        };
        let state = |node: &NodeRecord| (node.registration(), node.trouble, node.may_be_replaced);
        if before.incarnation != node.incarnation {
            changes.push(MetadataChange::NodeReborn(node.id));
        } else if state(before) != state(node) {
            changes.push(MetadataChange::NodeChanged(node.id));
        }
        if (before.mode, before.mode_since) != (node.mode, node.mode_since) {
            changes.push(MetadataChange::NodeModeChanged(node.id));
        }
    }
    let removed = old.nodes().filter(|node| new.node(node.id).is_none());
    changes.extend(removed.map(|node| MetadataChange::NodeRemoved(node.id)));
}

/// Walks through both lists of topics in the order of their ids. Skips the records that both images share.
fn topic_changes(old: &MetadataImage, new: &MetadataImage, changes: &mut Vec<MetadataChange>) {
    let (mut old_topics, mut removed) = (old.topics().peekable(), Vec::new());
    for topic in new.topics() {
        if old_topics.next_if(|before| Arc::ptr_eq(before, topic)).is_some() {
            continue;
        }
        removed.extend(iter::from_fn(|| old_topics.next_if(|before| before.id < topic.id)));
        match old_topics.next_if(|before| before.id == topic.id) {
            Some(before) => changes_of_topic(before, topic, changes),
            None => changes.push(MetadataChange::TopicCreated(topic.id)),
        }
    }
    let removed = removed.into_iter().chain(old_topics).map(|topic| topic.id);
    let known_before = removed.chain(old.deleted_topics().map(|deleted_topic| deleted_topic.topic));
    let forgotten = known_before.filter(|id| new.topic(*id).is_none() && new.deleted_topic(*id).is_none());
    changes.extend(forgotten.map(MetadataChange::TopicForgotten));
}

fn changes_of_topic(old: &TopicRecord, new: &TopicRecord, changes: &mut Vec<MetadataChange>) {
    if old.overrides != new.overrides {
        changes.push(MetadataChange::TopicConfigChanged(new.id));
    }
    if old.partition_count() < new.partition_count() {
        let first = PartitionIndex(old.partition_count());
        changes.push(MetadataChange::PartitionsAdded { topic: new.id, first });
    }
    for (index, (before, after)) in (0..).zip(old.partitions.iter().zip(&new.partitions)) {
        let id = PartitionId { topic: new.id, index: PartitionIndex(index) };
        changes_of_partition(id, before, after, changes);
    }
}

/// Collects the changes to one partition. If a node left the partition and returned between the two images,
/// neither is reported. The node keeps its data and continues as after a restart.
fn changes_of_partition(
    id: PartitionId,
    old: &PartitionRecord,
    new: &PartitionRecord,
    changes: &mut Vec<MetadataChange>,
) {
    if old.phase != new.phase && new.phase == PartitionPhase::Ready {
        changes.push(MetadataChange::PartitionReady(id));
    }
    let since = |partition: &PartitionRecord| partition.reassignment.as_ref().map(|moving| moving.since);
    if old.replicas != new.replicas
        || old.is_pinned != new.is_pinned
        || (new.reassignment.is_some() && since(old) != since(new))
    {
        changes.push(MetadataChange::PartitionReassigned(id));
    }
    if old.reassignment.is_some() && new.reassignment.is_none() {
        changes.push(MetadataChange::PartitionSettled(id));
    }
    let left = old.holders().filter(|node| !new.is_held_by(*node));
    changes.extend(left.map(|node| MetadataChange::PartitionLeft { partition: id, node }));
}

fn deleted_topic_changes(old: &MetadataImage, new: &MetadataImage, changes: &mut Vec<MetadataChange>) {
    for deleted_topic in new.deleted_topics() {
        let topic = deleted_topic.topic;
        match old.deleted_topic(topic) {
            None => changes.push(MetadataChange::TopicDeleted(topic)),
            Some(before) => {
                let gone = before.holders.difference(&deleted_topic.holders);
                let removed = |node: &NodeId| MetadataChange::TopicDataRemoved { topic, node: *node };
                changes.extend(gone.map(removed));
                if before.restorable.is_some() && deleted_topic.restorable.is_none() {
                    changes.push(MetadataChange::TopicPurged(topic));
                }
            }
        }
    }
}
