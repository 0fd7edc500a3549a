//! Tests client commands against a running node.

mod bench;
mod compaction;
mod habits;
mod inspect;
mod keys;
mod large_files;
mod records;
mod right_results;
mod shell;
mod topics;
mod transactions;
mod warnings;
