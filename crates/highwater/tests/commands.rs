//! Tests client commands against a running node.

mod bench;
mod compaction;
mod inspect;
mod keys;
mod records;
mod shell;
mod topics;
mod transactions;
mod warnings;
