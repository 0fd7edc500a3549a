//! Tests client commands against a running node.

mod bench;
mod compaction;
mod habits;
mod inspect;
mod keys;
mod records;
mod right_results;
mod shell;
mod topics;
mod transactions;
mod warnings;
