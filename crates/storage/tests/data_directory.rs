//! Tests the data directory on real and simulated disks.

mod creation;
mod last_shutdown;
mod lock;
mod quarantine;
mod refusal;
mod support;
mod unsafe_recovery;
