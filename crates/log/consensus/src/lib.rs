//! Runs Raft groups on top of the node's store.
//!
//! This is the only crate that depends on openraft. A [`RaftHost`] runs all Raft groups of a node. A
//! [`RaftGroup`] accepts proposals and completes each one when its entry is committed, applied, and as
//! durable as the group's options require.
//!
//! ```text
//! propose ─▶ openraft core ─▶ LogStore ─▶ RaftLog (journal) ─▶ flushed ─▶ committed
//!                                                                            │
//!                    response ◀─ StateMachine: RaftLog::apply ◀──────────────┘
//! ```
//!
//! This crate keeps the following rules. `docs/internals/rules.md` names the tests that enforce each one.
//! - A leader never resumes its term after a restart. Each start begins a new term (R11).
//! - `initialize` runs only on a first member, and only until the metadata records a move (R16).
//! - A quarantined group runs no Raft core, so it neither votes nor truncates its log (R1).
//! - A replica that may have lost acknowledged entries does not vote and no longer counts as the same member
//!   (R20).

mod append_delay;
mod apply_retry;
mod catch_up_memory;
mod catch_up_throttle;
mod cluster_clock;
mod driver;
mod election_metrics;
mod error;
mod fitness;
mod follower_acks;
mod follower_fast_path;
mod follower_reservations;
mod full_followers;
mod group_changes;
mod history_transfer;
mod in_sync_replicas;
mod incarnation_generator;
mod leader_lease;
mod leadership_transfer;
mod liveness;
mod membership;
mod membership_change;
mod message;
mod openraft_adapter;
mod power_loss_recovery;
mod proposal_order;
mod propose;
mod purge_log;
mod raft_group;
mod raft_host;
mod rejoin_as_new_member;
mod replica_identity;
mod replica_lag;
mod run_to_end;
mod scrub;
mod segment_repair;
mod slow_majority;
mod snapshot_recovery;
mod status_publisher;
mod survivors;
mod tail_repair;
mod throttle;
mod transport;
mod unsafe_recovery;
mod vitals;

pub use catch_up_memory::CatchUpMemory;
pub use cluster_clock::{ClockFault, ClockReference};
pub use election_metrics::ElectionMetrics;
pub use error::{ConsensusError, RefusedRequest};
pub use fitness::{DiskFault, Fitness, Link};
pub use group_changes::{GroupChanges, Scope};
pub use highwater_storage::history::{CleanerStatus, Cleanliness, HistoryChunk};
pub use highwater_storage::{
    Durability, Entry, LogId, LogStarts, Payload, RaftLogOptions, Reservation, ReserveError, Vote,
};
pub use in_sync_replicas::MemberStatus;
pub use liveness::{Ping, Pong};
pub use membership::MemberInfo;
pub use membership_change::{DesiredMembers, ReconcileOutcome};
pub use message::{
    AppendEntries, AppendReply, FetchBatches, LogStatus, Member, NodeProcess, PeerReply, PeerRequest, Rejoin,
    SnapshotTransfer, TransferLeader, VoteReply, VoteRequest,
};
pub use propose::{Proposal, ProposalHandle, Proposed};
pub use raft_group::{RaftGroup, RaftGroupStatus};
pub use raft_host::{HostParts, InitialState, RaftHost, Seed};
pub use scrub::{ScrubObserver, scrub};
pub use segment_repair::{RepairError, RepairedSegment};
pub use snapshot_recovery::put_in_doubt;
pub use survivors::{Losses, NoSurvivor, Survivor};
pub use tail_repair::TailRepairError;
pub use throttle::{Throttle, Turn};
pub use transport::{NoPeers, Transport, TransportError};
pub use unsafe_recovery::{LogSummary, make_sole_voter, summarize_log};
pub use vitals::{ClientPort, MachineFaults, Vitals};
