//! Replicated state machine for cluster metadata. The metadata consists of:
//! - topics, with their partitions and settings
//! - registered nodes and their modes
//! - blocks of producer ids
//! - users, access rules and quotas
//! - exchanges, queues, bindings, and policies for queues
//! - settings of groups and nodes
//! - the cluster's feature level
//!
//! The planners for replica moves are also in this crate. They only read a metadata image.
//!
//! This crate does no I/O and uses no clock or randomness. The proposer of a command picks all ids, timestamps
//! and placements and puts them in the command. Nodes that apply the same commands therefore have bit-identical
//! metadata.
//!
//! ```text
//! proposer:  MetadataState::check(command) ── rejected ──▶ MetadataError
//!                │ accepted
//!                ▼ MetadataCommand::encode          (replicated by the metadata group)
//! each node: MetadataState::apply_encoded ─▶ response for the proposer
//!                │                        └▶ MetadataDelta: changes for this node
//!                ▼
//!            MetadataImage: an immutable view, cheap to clone
//! ```
//!
//! A decision only reads the image, so the result of a command depends only on the state and the command, and a
//! rejected command changes nothing. Commands are idempotent, except for [`MetadataCommand::AllocateProducerIds`],
//! which allocates a new block each time. The decisions reject what would break these rules:
//! - A topic id is never reused while any of the topic's data remains in the cluster.
//! - Once a node is removed or registers with a new incarnation, its old incarnation cannot rejoin while it is among
//!   the [`RetiredIncarnations`].
//! - A node cannot be removed from the cluster while a partition record references it.

mod access;
mod backup;
pub mod cluster;
pub mod codec;
pub mod command;
mod decision;
pub mod deleted_topic;
pub mod delta;
pub mod error;
pub mod image;
pub mod node;
mod node_loads;
pub mod partition;
pub mod partition_move;
pub mod placement;
pub mod plan;
mod proposal_check;
pub mod response;
mod restore_plan;
mod restore_time;
pub mod retired_incarnations;
mod seeded_shuffle;
pub mod settings;
pub mod state;
pub mod topic;

pub use access::AccessRecords;
pub use backup::{BackupChange, BackupRecords, ClaimId, Pin, RestoredFrom};
pub use cluster::{ClusterRecord, FeatureLevel, MetadataVersion, RECOVERIES_MAX, Recovery};
pub use command::{ConfigChange, HostStep, MetadataCommand};
pub use deleted_topic::DeletedTopic;
pub use delta::{MetadataChange, MetadataDelta};
pub use error::MetadataError;
pub use image::MetadataImage;
pub use node::{NodeMode, NodeRecord, NodeRegistration, NodeTrouble};
pub use partition::{PartitionPhase, PartitionRecord, Reassignment};
pub use partition_move::{MoveReason, PartitionMove};
pub use placement::{PlacementNode, place};
pub use plan::{
    BalancerMoves, BalancerPlan, DiskUse, DrainPlan, NodeCondition, Observations, Obstacle, PartitionCondition,
    Stuck, metadata_voter_count, plan_balance, plan_drain, plan_metadata_voters, plan_next_moves,
    plan_replication, plan_troubles,
};
pub use response::{MetadataResponse, Outcome, Refusal};
pub use restore_plan::{plan_cluster_restore, restored_topic};
pub use restore_time::RestoreTime;
pub use retired_incarnations::{RetiredIncarnation, RetiredIncarnations};
pub use settings::{ChangedDefaults, SettingsRecords, SettingsScope};
pub use state::{Applied, MetadataState};
pub use topic::{DEFAULT_REPLICAS, TopicRecord};
