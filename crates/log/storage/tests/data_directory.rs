//! Tests the data directory on real and simulated disks.

mod creation;
mod journal_directory;
mod last_shutdown;
mod lock;
mod quarantine;
mod refusal;
mod support;
mod unsafe_recovery;
