//! Protocol-independent requests and responses. Fields are validated when the request is executed.

use std::time::Duration;

use bytes::Bytes;
use highwater_partition::{Condition, Fetched, FirstSequence, Isolation, NewRecord, OffsetQuery};
use highwater_types::limits::NAME_KEPT_BYTES_MAX;
use highwater_types::{
    ClusterId, LeaderEpoch, LogEnds, NodeId, Offset, PartitionIndex, ProducerEpoch, ProducerId, TimestampMs,
    TopicId,
};

use crate::error::BrokerError;

/// A reference to a topic by name and, optionally, id.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct TopicRef {
    /// Topic name, not validated.
    pub name: String,
    /// Expected topic id. If set, the request fails if the topic has a different id.
    pub id: Option<TopicId>,
}

impl TopicRef {
    /// Refers to a topic by its name. A name that is far too long is cut, and stays invalid: a request names a topic once,
    /// but the name is copied for each of its partitions.
    pub fn named(name: impl AsRef<str>) -> Self {
        let name = name.as_ref();
        Self { name: name[..name.floor_char_boundary(NAME_KEPT_BYTES_MAX)].to_owned(), id: None }
    }
}

/// A reference to a partition by topic and index.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct PartitionRef {
    /// Topic that contains the partition.
    pub topic: TopicRef,
    /// Index of the partition.
    pub index: PartitionIndex,
}

/// Payload of a produce request.
#[derive(Debug)]
pub enum ProduceData {
    /// A single RecordBatch v2, built by the producer.
    Batch(Bytes, FirstSequence, Option<InTransaction>),
    /// A batch that a node has built for a writer.
    OfWriter {
        /// A single RecordBatch v2.
        batch: Bytes,
        /// What must hold for it to be stored.
        condition: Option<Condition>,
        /// Its transaction.
        within: Option<InTransaction>,
        /// Whether it must directly follow the writer's batch before it.
        is_continuation: bool,
    },
    /// Individual records, which the broker combines into a single batch.
    Records(Vec<NewRecord>),
}

/// Position of a committed batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Produced {
    /// Offset of the first record.
    pub base_offset: Offset,
    /// Offset of the last record.
    pub last_offset: Offset,
    /// Timestamp of all records in the batch, if the topic has `message.timestamp.type=LogAppendTime`.
    pub log_append_time: Option<TimestampMs>,
    /// First readable offset of the partition.
    pub log_start: Offset,
}

/// A read from several partitions.
#[derive(Debug, Clone)]
pub struct Fetch {
    /// Partitions to read, at least one.
    pub partitions: Vec<FetchPartition>,
    /// Minimum number of bytes to wait for, across all partitions. 0 is treated as 1.
    pub min_bytes: usize,
    /// Maximum time to wait for `min_bytes`.
    pub max_wait: Duration,
    /// What the reader sees of transactions.
    pub isolation: Isolation,
    /// Maximum response size, in bytes. The first batch is returned even if it is larger.
    pub max_bytes: usize,
}

/// A partition to read.
#[derive(Debug, Clone)]
pub struct FetchPartition {
    /// Topic that contains the partition.
    pub topic: TopicRef,
    /// Index of the partition.
    pub partition: PartitionIndex,
    /// Offset at which to start reading.
    pub offset: Offset,
    /// Maximum number of bytes to return for this partition.
    pub max_bytes: usize,
    /// Leader epoch known to the client. The read fails if it differs from this node's leader epoch.
    pub leader_epoch: Option<LeaderEpoch>,
}

/// Result for one partition in a fetch.
#[derive(Debug, Clone)]
pub struct FetchOutcome {
    /// Topic id, if this node has a replica of the partition.
    pub topic_id: Option<TopicId>,
    /// Fetched records, or the error for this partition.
    pub result: Result<Fetched, BrokerError>,
    /// The follower that the client should read from instead. If it is set, the result has no records.
    pub preferred_replica: Option<NodeId>,
}

/// An offset to look up in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OffsetLookup {
    /// Index of the partition.
    pub partition: PartitionIndex,
    /// Leader epoch known to the client. The lookup fails if it differs from this node's leader epoch.
    pub leader_epoch: Option<LeaderEpoch>,
    /// Offset to look up.
    pub query: OffsetQuery,
}

impl OffsetLookup {
    /// Returns a lookup that any leader may answer.
    pub fn new(partition: PartitionIndex, query: OffsetQuery) -> Self {
        Self { partition, leader_epoch: None, query }
    }
}

/// Result of an offset query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FoundOffset {
    /// Matching offset, or `None` if no record matches.
    pub offset: Option<Offset>,
    /// Set only for a query for the last stable offset.
    pub ends: Option<LogEnds>,
    /// Timestamp of the record at this offset. Set only for queries by time.
    pub timestamp: Option<TimestampMs>,
    /// Leader epoch of the record at this offset. If the offset is the end of the log, this is the current
    /// leader epoch.
    pub leader_epoch: Option<LeaderEpoch>,
}

/// The results of several offset queries on one topic.
#[derive(Debug, Clone)]
pub struct ListedOffsets {
    /// Topic id.
    pub topic_id: TopicId,
    /// One result per query, in request order.
    pub results: Vec<Result<FoundOffset, BrokerError>>,
}

/// A request to delete the oldest records of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DeleteRecords {
    /// Index of the partition.
    pub partition: PartitionIndex,
    /// First offset to keep. `None` deletes all records before the high watermark.
    pub before: Option<Offset>,
}

/// Identity of an idempotent producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerIdentity {
    /// Producer id, unique within the cluster.
    pub id: ProducerId,
    /// Producer epoch.
    pub epoch: ProducerEpoch,
}

/// Description of the cluster, based on this node's metadata.
#[derive(Debug, Clone)]
pub struct ClusterDescription {
    /// Cluster id.
    pub cluster_id: ClusterId,
    /// Nodes with their client addresses, sorted by node id.
    pub nodes: Vec<(NodeId, String)>,
    /// Pairs of a client address and the node's address for clients outside its network.
    pub external_addresses: Vec<(String, String)>,
    /// Current metadata leader, if known.
    pub controller: Option<NodeId>,
    /// Metadata version that the description is based on.
    pub metadata_version: u64,
    /// Node that responded to the request.
    pub answering_node: NodeId,
    /// Recoveries after the loss of a majority, oldest first.
    pub recoveries: Vec<ClusterRecovery>,
}

/// A recovery of the cluster from the data of a single node, after the loss of a majority.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterRecovery {
    /// Id of the cluster before the recovery.
    pub was: ClusterId,
    /// Surviving node that the cluster was recovered from.
    pub node: NodeId,
    /// Time of the recovery, according to the surviving node's clock.
    pub at: TimestampMs,
}

/// The transaction that a batch or an offset belongs to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InTransaction {
    /// The transactional id.
    pub id: String,
    /// Whether the client has told the coordinator of the partition or group itself, as in version 1 of KIP-890.
    pub is_announced: bool,
}
