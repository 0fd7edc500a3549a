//! The broker executes client requests on partitions, consumer groups and the cluster's metadata. It also keeps
//! this node's replicas in the state described by the metadata.
//!
//! This crate is independent of any network protocol. Listeners convert their requests to the types of this
//! crate and call the components of [`Broker`]. Each component uses only the components to its right:
//!
//! ```text
//!                      ┌─▶ queues ─┐
//!                      ├─▶ groups ─┴▶ topics ─▶ partitions ─▶ transactions ┐
//! listener ─▶ broker ──┼─▶ admin ──────────────────────────────────────────┼─▶ leaders ─▶ replicas
//!                      └─▶ upkeep ─────────────────────────────────────────┴─▶ cluster
//! ```
//!
//! - [`Partitions`]: produce, fetch, subscribe, offset lookup, record deletion.
//! - [`Topics`]: topic creation, changes, descriptions and deletion.
//! - [`ConsumerGroups`]: coordinator lookup, membership and committed offsets.
//! - [`Transactions`]: the calls to their coordinators, and their markers.
//! - [`Queues`]: exchanges, queues and bindings, and the routing of messages to queues.
//! - [`Admin`]: cluster status, node modes, reassignments, leader transfers, metrics, and the balancer.
//! - [`Backups`]: uploads to the bucket, restore points, and restores. It uses `transactions`.
//! - `upkeep`: background tasks, such as starting replicas, balancing leaders, retention and repair.
//! - [`Cluster`]: the replicated metadata, its leader, and the nodes. `replicas`: the replicas on this node.
//!   `leaders`: the known leader of each partition.
//!
//! New components receive their dependencies through their constructor, in [`Broker::start`].
//!
//! All components follow these rules of design:
//! - Once a change has been acknowledged, every later request to this node observes it.
//! - Errors have no offset field, because an offset in a response always means success.
//! - Readers never poll. Each partition wakes the readers that are waiting for its records.

mod admin;
mod backups;
mod broker;
mod cluster;
mod coordinator_error;
mod error;
#[cfg(test)]
mod fixtures;
mod groups;
mod leaders;
mod memory;
mod node_fault;
mod node_report;
mod options;
mod partitions;
mod queues;
mod remote;
mod replicas;
mod request;
mod topics;
mod transactions;
mod upkeep;

pub use admin::{
    Admin, Balancing, CatchUp, ClusterStatus, LogDirectory, MovingPartition, NodeDescription, NodeProgress,
    NodeStatus, PartitionProblem, PlannedMove, PlannedReassignment, PreferredElection, ReassignmentGoal,
    ReassignmentPlan, ReassignmentProgress, Recovery, RemoveNode, ReplicaSize, ReplicationMetrics, StopCheck,
    StopProgress, StuckPartition, TopicMetrics,
};
pub use backups::{
    BackupStatus, Backups, BucketReport, PointChoice, PointKind, RequestedPoint, RestoreMode, RestoreTopic,
    Restored, SavedCluster, Standby, Verified,
};
pub use broker::Broker;
pub use cluster::{
    CLIENT_LISTENER, Cluster, KafkaBroker, KafkaListener, KnownNodes, NodeLocation, NodeMembership,
    PEER_LISTENER, ProducerIds, SettingChanges,
};
pub use error::{BrokerError, LeaderHint};
pub use groups::{
    CommitOffsets, ConsumerGroups, FetchedOffset, GroupDescription, GroupRange, GroupSummary, Heartbeat,
    NewOffset, OffsetReader, QueueMetrics, ShareGroupDescription, ShareProgress,
};
pub use highwater_consensus::Survivor;
pub use highwater_controller::{
    AccessRecords, ChangedDefaults, NodeMode, RestoreTime, SettingsRecords, SettingsScope,
};
pub use highwater_group_coordinator::ClientConnection;
pub use highwater_partition::{
    ActiveProducer, Condition, Fetched, FirstSequence, Isolation, KeyQuery, KeyRecords, NewRecord, OffsetQuery,
    TrafficCounts,
};
pub use highwater_storage::StoreMetrics;
pub use highwater_transactions::TransactionFilter;
pub use memory::{BatchCache, ByteBudget, BytesPermit, OutboundBudget, OutboundBytes, Shortage};
pub use node_fault::NodeFault;
pub use node_report::{NodeReport, ReplicaRole, ReplicaState, SharedUser, StopPhase, TlsReport};
pub use options::{BrokerOptions, ExternalAddresses};
pub use partitions::{
    EndWatch, EndWatcher, Location, NewRecords, Partitions, PendingCheck, PendingProduce, RequestMetrics,
    SchemaChecks, Screening, StartAt, Submission, Subscribe, Subscription, SubscriptionRead, WriteTarget,
};
pub use queues::{HostQueues, QueueError, QueueOnTopic, Queues, REPLY_ADDRESS_PREFIX, ReplyMailbox, Routes};
pub use remote::{
    LeadersUpdate, Leadership, MetadataQuorum, MetadataReplica, NoRemote, Remote, RemoteProposed,
};
pub use replicas::{DamageMetrics, DamagedPartition};
pub use request::{
    ClusterDescription, ClusterRecovery, DeleteRecords, Fetch, FetchOutcome, FetchPartition, FoundOffset,
    InTransaction, ListedOffsets, OffsetLookup, PartitionRef, ProduceData, Produced, ProducerIdentity,
    TopicRef,
};
pub use topics::{
    AddPartitions, AddedPartitions, AlterTopic, CreateTopic, CreatedTopic, ListTopics, ListedTopics,
    PartitionDescription, PartitionOffsets, RestorableTopic, SchemasTopic, TopicDescription, TopicSummary,
    Topics,
};
pub use transactions::{TransactionList, Transactions};

/// Newest feature level supported by this build.
pub const FEATURE_LEVEL_NEWEST: u32 = highwater_controller::FeatureLevel::NEWEST.0;
