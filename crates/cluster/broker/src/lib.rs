//! The broker executes client requests on partitions, topics, consumer groups and queues. It also assembles a node from
//! the crates `node-runtime`, `admin` and `restore-points`, and offers their types to the layers above.
//!
//! This crate is independent of any network protocol. Listeners convert their requests to the types of this
//! crate and call the components of [`Broker`]. Each component uses only the components to its right:
//!
//! ```text
//!                      ┌─▶ queues ─┐
//!                      ├─▶ groups ─┴▶ topics ─▶ partitions ─▶ memory, node-runtime
//! listener ─▶ broker ──┴─▶ admin, restore-points ───────────▶ node-runtime
//! ```
//!
//! - [`Partitions`]: produce, fetch, subscribe, offset lookup, record deletion.
//! - [`Topics`]: topic creation, changes, descriptions and deletion.
//! - [`ConsumerGroups`]: coordinator lookup, membership and committed offsets.
//! - [`Queues`]: exchanges, queues and bindings, and the routing of messages to queues.
//!
//! New components receive their dependencies through their constructor, in [`Broker::start`].
//!
//! All components follow these rules of design:
//! - Once a change has been acknowledged, every later request to this node observes it.
//! - Errors have no offset field, because an offset in a response always means success.
//! - Readers never poll. Each partition wakes the readers that are waiting for its records.

mod broker;
mod groups;
mod memory;
mod partitions;
mod queues;
mod topics;

pub use broker::Broker;
pub use groups::{
    CommitOffsets, ConsumerGroups, FetchedOffset, GroupDescription, GroupRange, GroupSummary, Heartbeat,
    NewOffset, OffsetReader, QueueMetrics, ShareGroupDescription, ShareProgress,
};
pub use highwater_admin::{
    Admin, Balancing, CatchUp, ClusterStatus, LogDirectory, MovingPartition, NodeDescription, NodeProgress,
    NodeStatus, PartitionProblem, PlannedMove, PlannedReassignment, PreferredElection, ReassignmentGoal,
    ReassignmentPlan, ReassignmentProgress, Recovery, RemoveNode, ReplicaSize, ReplicationMetrics, StopCheck,
    StopProgress, StuckPartition, TopicMetrics,
};
pub use highwater_consensus::Survivor;
pub use highwater_controller::{
    AccessRecords, ChangedDefaults, NodeMode, RestoreTime, SettingsRecords, SettingsScope,
};
pub use highwater_group_coordinator::ClientConnection;
pub use highwater_node_runtime::cluster::{
    CLIENT_LISTENER, Cluster, KafkaBroker, KafkaListener, KnownNodes, NodeLocation, NodeMembership,
    PEER_LISTENER, ProducerIds, SettingChanges,
};
pub use highwater_node_runtime::error::{BrokerError, LeaderHint};
pub use highwater_node_runtime::node_fault::NodeFault;
pub use highwater_node_runtime::node_report::{
    NodeReport, ReplicaRole, ReplicaState, SharedUser, StopPhase, TlsReport,
};
pub use highwater_node_runtime::options::{BrokerOptions, ExternalAddresses};
pub use highwater_node_runtime::remote::{
    LeadersUpdate, Leadership, MetadataQuorum, MetadataReplica, NoRemote, Remote, RemoteProposed,
};
pub use highwater_node_runtime::replicas::{DamageMetrics, DamagedPartition};
pub use highwater_node_runtime::request::{
    ClusterDescription, ClusterRecovery, DeleteRecords, Fetch, FetchOutcome, FetchPartition, FoundOffset,
    InTransaction, ListedOffsets, OffsetLookup, PartitionRef, ProduceData, Produced, ProducerIdentity,
    TopicRef,
};
pub use highwater_node_runtime::transactions::{TransactionList, Transactions};
pub use highwater_partition::{
    ActiveProducer, Condition, Fetched, FirstSequence, Isolation, KeyQuery, KeyRecords, NewRecord, OffsetQuery,
    PartitionCommand, TrafficCounts,
};
pub use highwater_restore_points::{
    BackupStatus, Backups, BucketReport, PointChoice, PointKind, RequestedPoint, RestoreMode, RestoreTopic,
    Restored, SavedCluster, Standby, Verified,
};
pub use highwater_storage::StoreMetrics;
pub use highwater_transactions::TransactionFilter;
pub use memory::{BatchCache, ByteBudget, BytesPermit, OutboundBudget, OutboundBytes, Shortage};
pub use partitions::{
    EndWatch, EndWatcher, FollowerRead, Location, NewRecords, Partitions, PendingCheck, PendingProduce,
    RequestMetrics, SchemaChecks, Screening, StartAt, Submission, Subscribe, Subscription, SubscriptionRead,
    WriteTarget,
};
pub use queues::{HostQueues, QueueError, QueueOnTopic, Queues, REPLY_ADDRESS_PREFIX, ReplyMailbox, Routes};
pub use topics::{
    AddPartitions, AddedPartitions, AlterTopic, CreateTopic, CreatedTopic, ListTopics, ListedTopics,
    PartitionDescription, PartitionOffsets, RestorableTopic, SchemasTopic, TopicDescription, TopicSummary,
    Topics,
};

/// Newest feature level supported by this build.
pub const FEATURE_LEVEL_NEWEST: u32 = highwater_controller::FeatureLevel::NEWEST.0;
/// Oldest feature level at which this build serves clients.
pub const FEATURE_LEVEL_OLDEST: u32 = highwater_controller::FeatureLevel::OLDEST_SERVED.0;
