//! Acts for a client: checks its rights, writes the audit log, applies its quotas, and forwards its calls to the node
//! that leads.
//!
//! ```text
//! front end ─▶ Gateway ─▶ Session ─┬─▶ Grant ─────────────────────────────▶ broker
//!                 │                ├─▶ local_partitions ──────────────────▶ broker
//!                 └─▶ access       └─▶ calls, admin ─▶ leader_calls ─┬────▶ broker
//!                     (logins)                                       └─▶ forward ─▶ the leader's gateway
//! ```
//!
//! Invariant: no public function returns the broker or one of its components. A front end does not depend on that
//! crate, so it has no way around a [`Session`]. The public functions that check nothing take the broker as an argument.

pub mod access;
mod accounts;
pub mod admin;
mod browser_logins;
pub mod calls;
mod cluster_view;
pub mod compute;
pub mod convert;
mod delegate;
mod denials;
pub mod dial;
pub mod forward;
mod gateway;
mod grant;
mod grpc_limits;
pub mod http_routes;
pub mod inbound_body;
pub mod inbound_budget;
pub mod leader_calls;
mod local_partitions;
mod message_limit;
pub mod quotas;
pub mod request_id;
mod session;

pub use access::required_rights::{Action, to};
pub use browser_logins::{BrowserLogins, Carrier};
pub use cluster_view::ClusterView;
pub use gateway::Gateway;
pub use grant::{Addition, Grant};
pub use highwater_broker::{
    AccessRecords, ActiveProducer, AddPartitions, AlterTopic, BackupStatus, BrokerError, ByteBudget,
    BytesPermit, ChangedDefaults, ClientConnection, ClusterStatus, CommitOffsets, CreateTopic, CreatedTopic,
    DeleteRecords, EndWatch, EndWatcher, Fetch, FetchPartition, FetchedOffset, FirstSequence, FoundOffset,
    GroupDescription, GroupSummary, Heartbeat, InTransaction, Isolation, KafkaBroker, KafkaListener,
    LeaderHint, ListTopics, MetadataQuorum, MetadataReplica, MovingPartition, NewOffset, NodeMode, NodeStatus,
    OffsetLookup, OffsetQuery, OffsetReader, OutboundBudget, OutboundBytes, PartitionDescription,
    PartitionProblem, PartitionRef, PendingProduce, PreferredElection, Produced, QueueError, RemoveNode,
    ReplicaSize, ReplyMailbox, RestoreTopic, Restored, SettingChanges, SettingsRecords, SettingsScope,
    ShareProgress, StartAt, StopCheck, Submission, TopicDescription, TopicRef,
};
pub use local_partitions::{FetchTurn, PartitionRead, PartitionWriter, TopicWriter};
pub use message_limit::MessageLimit;
pub use session::Session;
