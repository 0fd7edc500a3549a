//! Tests client commands against a running node.

mod bench;
mod inspect;
mod records;
mod shell;
mod topics;
