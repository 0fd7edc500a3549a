//! The storage engine of a node. A shared journal makes data durable, and memory-mapped segments make it
//! readable. Checkpoints limit how much of the journal a recovery has to replay.
//!
//! ```text
//!           ┌────────────────────── Store ───────────────────────┐
//! append ──▶│ RaftLog ─▶ tail ─▶ journal    durable              │
//! apply ───▶│ RaftLog ─▶ segments           readable             │
//!           │ checkpoint: syncs segments, recycles journal files │
//!           └───────────── Disk (real or simulated) ─────────────┘
//! ```
//!
//! It has no notion of leaders, elections, topics or clients.

pub mod applier;
pub mod checkpoint;
pub mod directory;
pub mod entry;
mod full_disk;
pub mod history;
pub mod inspect;
pub mod journal;
pub mod raft_log;
pub mod segment;
pub mod store;
mod watermarks;

pub use applier::{Applied, Applier, RestoreError};
pub use directory::layout;
pub use entry::{Entry, LogId, Payload, Vote};
pub use full_disk::{FreeSpace, Shortage};
pub use highwater_system::disk;
pub use raft_log::{
    AppliedEntry, BuiltSnapshot, Durability, LogError, LogStarts, LostBatch, NewEntry, NewPayload, RaftLog,
    RaftLogOptions, RaftLogSnapshot, Reservation, ReserveError, SnapshotError,
};
pub use segment::SegmentOptions;
pub use store::{OnFailure, OpenError, Store, StoreError, StoreMetrics, StoreOptions};
pub use watermarks::Watermarks;
