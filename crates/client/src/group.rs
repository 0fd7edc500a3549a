//! Consumer groups: the partitions of one or more topics are divided among several consumers, and the cluster
//! stores the consumers' offsets.
//!
//! Members stay in the group by sending heartbeats, and read their partitions directly from the leaders. The
//! coordinator's responses are interpreted by the `highwater-consumer-groups` crate, which also implements
//! the coordinator's side of the protocol.

mod committer;
mod config;
mod consumer;
mod coordinator_client;
mod description;
mod heartbeat;
mod member;
mod offsets;
mod pending_rebalance;
mod poller;
mod processed_offsets;
mod rebalance;
mod rebalance_listener;
mod record;
mod start_offsets;

pub use committer::OffsetCommitter;
pub use config::{CommitMode, GroupConsumerConfig};
pub use consumer::GroupConsumer;
pub use description::{
    GroupDescription, GroupList, GroupPartition, GroupProtocol, GroupStall, GroupState, GroupSummary,
    MemberDescription,
};
pub use offsets::{CommittedOffset, OffsetCommit, TopicPartition};
pub use rebalance_listener::{RebalanceListener, Revocation};

pub use record::{GroupBatch, GroupRecord, PartitionLag};

pub(crate) use coordinator_client::CoordinatorClient;
pub(crate) use offsets::{by_topic, outcomes};
