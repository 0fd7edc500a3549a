//! A partition's committed batches, stored in memory-mapped segment files with sparse indexes.
//!
//! A segment consists of three files in the partition's directory: `.log`, `.index` and `.timeindex`. They
//! are named after the segment's base offset, padded to 20 digits. Segments make batches readable, but not
//! durable. Durability comes from the journal, and checkpoints sync segments in the background. After a
//! crash, a log is opened as described by the last checkpoint's [`SegmentManifest`], and all later batches
//! are appended again from the journal.
//!
//! ```text
//! append ─▶ pwrite after the last batch ─▶ publish (extent, run table) ─▶ readers slice the mapping
//! ```
//!
//! Large batches can be written and synced before they are committed (`staging.rs`). The journal then only points to
//! them. Small ones can be published before they are written (`write_buffer.rs`).
//!
//! This module never publishes uncommitted batches, never stores other Raft entries, never decides what retention
//! removes, and never truncates published data.
//!
//! The file that changes a state asserts its invariants:
//! - `run_table.rs` and `roll.rs`: each batch starts where the previous one ends, even across segments. Only the last
//!   segment may be unsealed.
//! - `extent.rs` and `staging.rs`: published data is never overwritten, so a reader's slice never changes.
//! - `disk_space.rs`: the active segment never outgrows its allocated space.
//!
//! A `.log` file contains only batches. Indexes can be lost at any time and are then rebuilt.

mod append_batches;
mod batch_scanner;
mod byte_source;
mod damaged_segments;
mod delete_segments;
mod disk_space;
mod end_of_damage;
mod error;
mod extent;
mod index_entry;
mod log_slices;
mod manifest;
mod map_budget;
mod open;
mod point_read;
mod read;
mod repair;
mod roll;
mod run_table;
mod scrub;
mod segment_batches;
mod segment_file;
mod segment_info;
mod segment_view;
mod segmented_log;
mod size_limit;
mod sparse_index;
mod staging;
mod sync_segments;
mod time_lookup;
mod unread_pages;
mod verify;
mod write_buffer;

pub use append_batches::Append;
pub(crate) use byte_source::Wait;
pub use damaged_segments::DamagedSegment;
pub(crate) use disk_space::check_free;
pub use error::{Damage, SegmentError};
pub use log_slices::{IndexedBatch, LogSlices};
pub use manifest::{RUN_RECORD_BYTES_MAX, RunRecord, SEGMENT_RECORD_BYTES_MAX, SegmentManifest, SegmentRecord};
pub use map_budget::MapBudget;
pub(crate) use open::KeptFiles;
pub use repair::{RepairOutcome, RepairStep, SegmentRepair};
pub use run_table::{LocatedBatch, Run, RunBatch, RunTable};
pub use scrub::{ScrubStep, SegmentScrub};
pub use segment_batches::{SegmentBatch, SegmentBatches};
pub(crate) use segment_file::log_file_name;
pub use segment_info::SegmentInfo;
pub use segmented_log::{SegmentOptions, SegmentedLog};
pub(crate) use size_limit::DiskShare;
pub use staging::StagedBatches;
pub use sync_segments::{CheckpointMark, CheckpointWork};
pub use verify::{Finding, verify_partition};
