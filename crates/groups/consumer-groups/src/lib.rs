//! Consumer groups as a replicated state machine: group membership, partition assignment and committed offsets.
//!
//! Implements the KIP-848 protocol: the server computes assignments, and members report which partitions they
//! own. A partition is assigned to a new member only after its previous owner has released it or has been
//! removed. Groups can also use Kafka's [classic protocol](classic), in which a member computes the
//! assignments.
//!
//! [`Coordinator`] is the server side of the protocol, [`Membership`] the member side.
//!
//! [Share groups](share) deliver individual records to consumers, which acknowledge each one.
//!
//! The crate is pure: no I/O, no clock, no randomness. Callers pass in timestamps and random ids.
//!
//! ```text
//!            requests, ticks, topics changed                       committed records
//!                        │                                                 │
//!                        ▼                                                 ▼
//! the leader:  Coordinator ─▶ Decision { records, answer, wakes }   every replica: GroupsState
//!                 │ sessions, deadlines: not replicated                    │ groups, members, offsets
//!                 └ its own GroupsState, ahead by the records in flight    └▶ Coordinator::take_over
//! ```
//!
//! The protocol gives these guarantees. The model checks in `tests/` verify them for every order of events:
//! - Only records change the replicated state. Replicas that have applied the same records have the same state,
//!   so a new coordinator continues from the last record. Heartbeats are not logged, so every member's session
//!   timeout starts over under a new coordinator.
//! - No two members ever consider themselves the owner of the same partition at the same time.
//! - The epochs of a group, its assignment and its members never decrease while the group exists.
//! - A member can commit an offset only if it has held the partition continuously since the epoch in the
//!   commit.
//! - Offsets are keyed by topic id, so a recreated topic never inherits the offsets of its deleted namesake.

pub mod assignor;
pub mod classic;
pub mod codec;
pub mod config;
pub mod coordinator;
pub mod current_assignment;
mod deadlines;
pub mod decision;
pub mod error;
pub mod group;
pub mod ids;
mod reconcile;
pub mod record;
pub mod request;
pub mod share;
pub mod state;
pub mod subscription;
pub mod time;
pub mod topics;

pub use assignor::Assignor;
pub use config::{GroupTimeouts, GroupsConfig};
pub use coordinator::Coordinator;
pub use current_assignment::{CurrentAssignment, MemberState};
pub use decision::{Decision, MemberAnswer, Wake};
pub use error::GroupsError;
pub use group::{Group, GroupPhase, Member};
pub use highwater_group_member::{Membership, PartitionSet, UnsupportedAssignor, membership};
pub use ids::{Epoch, GroupName, InstanceId, MemberId, Revision};
pub use record::{CommittedOffset, GroupChange, GroupHead, GroupKind, GroupRecord, MemberDescription};
pub use request::{CommitRequest, Committer, HeartbeatRequest, JoinRequest, Leave, LeaveRequest, OffsetCommit};
pub use state::GroupsState;
pub use subscription::Subscription;
pub use time::{Now, Uptime};
pub use topics::{TopicCatalog, TopicPartitions, TopicsChange};
