//! The test program of this package. It has one module for each file, so that shared code is compiled and linked once.
#![allow(clippy::unwrap_used, reason = "clippy exempts tests, but not their helpers")]

mod support;

mod data_directory;
mod history_model;
mod peer_journals;
mod replica_identity;
mod segments;
mod sigbus;
mod snapshot_encoding;
mod store_backlog;
mod store_compression;
mod store_damage;
mod store_direct_writes;
mod store_entries;
mod store_full_disk;
mod store_history;
mod store_jump;
mod store_large_append;
mod store_power_cuts;
mod store_real_disk;
mod store_rules;
mod store_truncated_in_flight;
mod store_write_buffer;
