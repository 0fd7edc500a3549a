//! The commands that only call a running cluster, and the tables and JSON that they print.
//!
//! Each command has a file below [`commands`], with its arguments and a function that runs it. The binary parses the
//! command line, connects, and reports errors.

#![expect(
    missing_docs,
    reason = "the help of each command describes it, and clap would add doc comments to that help"
)]

pub mod commands;
pub mod confirm;
mod delete_by_name;
mod secret_option;
mod shorter_retention;
mod standby;
mod views;
mod wait;
