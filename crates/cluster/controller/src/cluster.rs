//! Cluster identity, feature level and metadata version.

use std::fmt;

pub use highwater_types::MetadataVersion;
use highwater_types::{ClusterId, NodeId, TimestampMs};

use crate::error::MetadataError;

/// Determines which commands and storage formats the cluster uses. The level only increases, and only to a
/// level that every node supports.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct FeatureLevel(pub u32);

impl FeatureLevel {
    /// Topics, topic settings and producer ids: everything that a single-node cluster needs.
    pub const ONE_NODE: Self = Self(1);
    /// Node modes, node removal, nodes rejoining with an empty disk, and replica moves.
    pub const SEVERAL_NODES: Self = Self(2);
    /// Consumer groups. They are stored in an internal topic. Older nodes would misinterpret the entries of
    /// this topic as batches. The command that creates this topic requires only level 1, so a separate check
    /// ensures that the cluster has reached level 3.
    pub const CONSUMER_GROUPS: Self = Self(3);
    /// A consumer group stores the partition count that each of its topics had when the group first used the
    /// topic. Older nodes cannot decode these records.
    pub const GROUP_TOPICS_BEGUN: Self = Self(4);
    /// Consumer groups can have members that use Kafka's classic group protocol. Older nodes cannot decode the
    /// records of these members.
    pub const CLASSIC_GROUPS: Self = Self(5);
    /// Compacted topics, and the topic settings and names accepted for compatibility with Kafka's tools. Older
    /// nodes would reject them, so the metadata of older and newer nodes would diverge.
    pub const KAFKA_TOPIC_SETTINGS: Self = Self(5);
    /// Users with passwords, access rules, quotas, and revoked certificates.
    pub const ACCESS_CONTROL: Self = Self(6);
    /// Nodes call each other on the peer port. Older nodes accept these calls only on the client port.
    pub const CALLS_ON_PEER_PORT: Self = Self(6);
    /// Queues: adds metadata records for share groups, exchanges and bindings.
    pub const QUEUES: Self = Self(7);
    /// The settings of queues can be changed. Older nodes cannot decode the command.
    pub const QUEUE_CHANGES: Self = Self(8);
    /// Delayed messages: exchanges that delay messages, and the internal topic that stores them. Older nodes would route
    /// the messages without a delay, and leave those in the topic where they are.
    pub const DELAYED_MESSAGES: Self = Self(9);
    /// The settings of groups and nodes can be changed while the cluster runs. Older nodes cannot decode the command.
    pub const DYNAMIC_SETTINGS: Self = Self(10);
    /// Policies contain settings for several queues. Older nodes cannot decode them.
    pub const POLICIES: Self = Self(11);
    /// Unfinished messages can be copied out of their queue's log. Older nodes cannot decode the records that say so, and
    /// would take such messages for deleted.
    pub const STRAGGLERS: Self = Self(12);
    /// Replication throttles and the other settings and values that Kafka's tools send. Older nodes would reject them, so
    /// the metadata of older and newer nodes would diverge.
    pub const KAFKA_TOOL_SETTINGS: Self = Self(13);
    /// Subscriptions to more than 1,000 topics, and more than 16,384 unacknowledged messages in a queue. Older nodes take
    /// the records of such groups for corrupt.
    pub const LARGE_GROUPS: Self = Self(13);
    /// Automatic balancing, the replacement of nodes with consent, topics that are protected or brought back, and reads from
    /// followers. Older nodes cannot decode the commands, and reject such reads.
    pub const SELF_CARE: Self = Self(14);
    /// Log compaction. Older nodes would ignore its goals, and cannot install a snapshot with a history.
    pub const COMPACTION: Self = Self(15);
    /// Transactions. Older nodes would ignore their coordinator's records, and serve aborted ones.
    pub const TRANSACTIONS: Self = Self(16);
    /// Compressed record batches in the journal. A node that went back to an older build could not read them.
    pub const JOURNAL_COMPRESSION: Self = Self(17);

    /// Backup and tiered storage. Older nodes cannot decode the commands, and would take cold records for deleted.
    pub const BUCKET: Self = Self(18);
    /// A coordinator keeps the markers for deleted topics that can be brought back. Older nodes cannot decode the record.
    pub const OWED_MARKERS: Self = Self(19);
    /// The group setting `share.isolation.level`. Older nodes would reject it, so their metadata would diverge.
    pub const SHARE_ISOLATION: Self = Self(19);
    /// The setting `cluster.name`. Older nodes would reject it, so their metadata would diverge.
    pub const CLUSTER_NAMES: Self = Self(19);
    /// A partition keeps its initial members until its first move. Older nodes would reject the snapshot.
    pub const LATE_FOUNDERS: Self = Self(19);
    /// Bucket format 2, and restore points that are consistent cuts. Older nodes know neither.
    pub const BUCKET_FORMAT_2: Self = Self(19);
    /// Writers with a token, and expected offsets. Older leaders would check neither.
    pub const WRITE_CONDITIONS: Self = Self(19);
    /// Leases of group members and of queue messages. Older coordinators would end them early.
    pub const LEASES: Self = Self(19);
    /// Journals that only point to large record batches. Older builds cannot read them.
    pub const DIRECT_WRITES: Self = Self(19);
    /// The schema registry, its topic settings and its access rules. Older leaders would validate no record.
    pub const SCHEMAS: Self = Self(19);
    /// Virtual hosts, stored arguments, policies with patterns, and new types of queues and exchanges. Older nodes
    /// cannot decode the commands.
    pub const VIRTUAL_HOSTS: Self = Self(19);
    /// A partition keeps its initial members until its first move is complete. Older nodes would reject the snapshot.
    pub const FOUNDERS_DURING_MOVE: Self = Self(20);
    /// Checkpoints are compressed. A node could not start with an older build.
    pub const CHECKPOINT_COMPRESSION: Self = Self(20);
    /// Queues remember earlier policies, stranded dead letters and past consumers. Accounts and patterns can be as in
    /// RabbitMQ. Older nodes would reject or forget these records.
    pub const RABBITMQ_PARITY: Self = Self(20);
    /// Keyed topics. Older leaders would accept a key in any partition, and older nodes would add partitions.
    pub const KEYED_TOPICS: Self = Self(20);
    /// `PutMessages` has tokens, and those of `Write` have a batch size. Older nodes would ignore or refuse them.
    pub const WRITER_TOKENS_2: Self = Self(20);
    /// A topic remembers the partition counts that it has had. Older nodes would forget them.
    pub const EARLIER_PARTITION_COUNTS: Self = Self(20);
    /// Groups remember which members commit in transactions. Older nodes would reject the record.
    pub const TRANSACTIONAL_MEMBERS: Self = Self(20);
    /// Leaders encode the records for another node's `Poll`. Older ones would refuse the fetch.
    pub const ENCODED_RECORDS: Self = Self(20);
    /// Stored Protobuf schemas have placeholders for maps. Older nodes would demand them from each later version.
    pub const MAP_POSITIONS: Self = Self(20);
    /// Rules for ranges of addresses, and the settings that say who a client is. Older nodes would reject them.
    pub const IDENTITIES: Self = Self(20);
    /// Full followers delete records ahead of their log. Older leaders would not answer their question, and an older
    /// build would forget that its log start is not committed.
    pub const EARLY_LOG_START: Self = Self(21);
    /// Keys of keyed topics can be erased. Older replicas would keep their records.
    pub const KEY_ERASURE: Self = Self(21);
    /// The deletion of an unused queue is announced, and a use cancels it. Older nodes cannot decode these steps.
    pub const ANNOUNCED_DELETIONS: Self = Self(21);
    /// A change of a virtual host names the settings that it changes. Older nodes cannot decode it.
    pub const HOST_UPDATES: Self = Self(22);
    /// The metadata notes erasures, so that a restore does not undo them. Older nodes cannot decode the command.
    pub const NOTED_ERASURES: Self = Self(22);
    /// A topic remembers that nobody has chosen its replication factor. Older nodes would forget that.
    pub const GROWING_FACTORS: Self = Self(22);
    /// A queue is deleted only if it has stayed empty or unused, knows of its delayed messages, and can be brought back.
    /// Older nodes cannot decode the commands, and would forget the queue.
    pub const CAREFUL_QUEUE_DELETIONS: Self = Self(22);
    /// A node asks a leader for a page with `FetchPage`, which older nodes do not have.
    pub const PAGE_FETCHES: Self = Self(22);
    /// A `Write` can be split or postponed, a `Poll` divided into parts, and a lease released. An older node would refuse
    /// the retry of a write that is half stored, and take a part for all that its member owns.
    pub const PIPELINED_CALLS: Self = Self(22);
    /// Highest level that [`RaiseFeatureLevel`](crate::MetadataCommand::RaiseFeatureLevel) can set in its
    /// original encoding. Leaders running older builds did not validate the level in this encoding. Higher
    /// levels therefore use a second encoding. A higher level in the original encoding must be forged, and every
    /// build rejects it.
    /// This value must never change.
    pub(crate) const UNCHECKED_MAX: Self = Self(3);
    /// The level of the last release. A node serves no client below it, and its metadata leader raises an older cluster to
    /// it. Only the metadata's own decisions therefore check for a lower level, because a start replays stored commands.
    pub const OLDEST_SERVED: Self = Self::KEY_ERASURE;
    /// Newest level supported by this build. It can replay all older levels. A released level never gains a
    /// feature, because released nodes claim to support it. `tests/released/feature-levels.txt` lists those levels.
    pub const NEWEST: Self = Self::HOST_UPDATES;

    /// Returns true if this build supports the level.
    pub fn is_supported(self) -> bool {
        (1..=Self::NEWEST.0).contains(&self.0)
    }
}

impl fmt::Display for FeatureLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Identity and feature level of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterRecord {
    /// Cluster id. Nodes reject data and peers that belong to another cluster.
    pub id: ClusterId,
    /// Current feature level.
    pub feature_level: FeatureLevel,
    /// Creation time, by the clock of the first node.
    pub born_at: TimestampMs,
    /// The most recent recoveries from a single surviving node, at most [`RECOVERIES_MAX`], oldest first.
    pub recoveries: Vec<Recovery>,
}

impl ClusterRecord {
    /// Rejects a command that requires a higher feature level than the cluster has, because nodes with an older
    /// build might be unable to decode it.
    pub(crate) fn require(&self, required: FeatureLevel) -> Result<(), MetadataError> {
        if required > self.feature_level {
            return Err(MetadataError::FeatureLevelTooLow { required, current: self.feature_level });
        }
        Ok(())
    }
}

/// Maximum number of recoveries kept in a [`ClusterRecord`].
pub const RECOVERIES_MAX: usize = 16;

/// A recovery of the cluster from one node's data, after a majority of the metadata voters was lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Recovery {
    /// Previous cluster id. Nodes that still have it must not rejoin.
    pub was: ClusterId,
    /// Surviving node that the cluster was recovered from.
    pub node: NodeId,
    /// Time of the recovery, by the clock of the surviving node.
    pub at: TimestampMs,
}
