//! Metadata records of deleted topics. A record is kept until every node has deleted the topic's data. Nodes
//! delete the data only while the record exists.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_routing::{Binding, HostId, Queue};
use highwater_types::{NodeId, TimestampMs, TopicId, TopicName};

use crate::topic::TopicRecord;

/// A deleted topic whose data may still exist on some nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeletedTopic {
    /// Id of the deleted topic.
    pub topic: TopicId,
    /// Name of the deleted topic. A newer topic may already use it.
    pub name: TopicName,
    /// Number of partitions at the time of deletion.
    pub partition_count: u32,
    /// Time of the deletion, by the proposer's clock.
    pub deleted_at: TimestampMs,
    /// End of the grace period. No node may delete data before this time, by its own clock. A purge ends it early.
    pub data_kept_until: TimestampMs,
    /// Nodes that may still hold data for the topic. Never empty.
    pub holders: BTreeSet<NodeId>,
    /// The topic as it was, while it can be brought back. No node erases any of its data during this time, and all of its
    /// nodes are registered.
    pub restorable: Option<Arc<TopicRecord>>,
    /// The queue that was deleted with the topic, while both can be brought back.
    pub queue: Option<Arc<DeletedQueue>>,
}

/// A queue that returns with its topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeletedQueue {
    /// Keeps the queue out of a later host with the same name.
    pub host: HostId,
    /// The queue, without its policies.
    pub queue: Queue,
    /// The bindings to it.
    pub bindings: Vec<Binding>,
}
