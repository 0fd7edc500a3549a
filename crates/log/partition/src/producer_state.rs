//! Tracks the most recent batches from each idempotent producer (KIP-98). A batch is therefore appended only
//! once, even if the producer sends it several times.
//!
//! [`ProducerState`] tracks committed batches. It depends only on the log, except that each replica decides when
//! it forgets idle producers. [`InFlight`] exists only on the leader and tracks batches that have been proposed
//! but not applied yet. Neither uses a clock, randomness or I/O.
//!
//! ```text
//! batch received:  InFlight::check(&state, header) ─▶ New · Duplicate · InFlight · error
//! batch proposed:  InFlight::insert(header, number)
//! batch applied:   ProducerState::apply(header), then InFlight::remove(number)
//! ```
//!
//! The rules are those of Kafka 4:
//! - The caller decides at which sequence an unknown producer may start; see [`FirstSequence`].
//! - A producer's batches are forgotten once the producer has sent nothing for [`PRODUCER_EXPIRY_MS`], or once
//!   [`PRODUCERS_PER_PARTITION_MAX`] other producers have written more recently. The partition still remembers
//!   the last sequence of the [`FORGOTTEN_PRODUCERS_MAX`] most recently forgotten producers, so that they can
//!   continue their sequence, and a retry is refused. Any other forgotten producer is unknown.
//! - Within an epoch, each batch continues the sequence of the previous one. `i32::MAX` is followed by 0.
//! - A new epoch starts at sequence 0 and fences all earlier epochs.
//! - A batch is a duplicate if one of the producer's last [`PRODUCER_WINDOW_BATCHES`] batches has the same
//!   epoch and sequences. An older duplicate looks like a gap: it is rejected as out of order, and never
//!   written twice.
//!
//! A writer with a token may leave gaps; see [`FirstSequence::OfWriter`]. Only the leader's check differs.
//!
//! [`FORGOTTEN_PRODUCERS_MAX`]: highwater_types::limits::FORGOTTEN_PRODUCERS_MAX
//!
//! [`PRODUCER_EXPIRY_MS`]: highwater_types::limits::PRODUCER_EXPIRY_MS
//!
//! [`PRODUCERS_PER_PARTITION_MAX`]: highwater_types::limits::PRODUCERS_PER_PARTITION_MAX
//!
//! [`PRODUCER_WINDOW_BATCHES`]: highwater_types::limits::PRODUCER_WINDOW_BATCHES

mod entry;
mod error;
mod forgotten;
mod in_flight;
mod sequenced;
mod snapshot;
mod state;

pub use error::{ProducerSnapshotError, SequenceError};
pub use in_flight::{InFlight, Verdict};
pub use sequenced::FirstSequence;
pub(crate) use state::ExpiryMark;
pub use state::ProducerState;

#[cfg(test)]
mod tests;
