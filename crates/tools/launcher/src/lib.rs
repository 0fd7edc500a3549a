//! Runs nodes as child processes: starts them, asks whether they are ready, reads their logs, and stops or
//! kills them.
//!
//! Used by `highwater dev`, `highwater tour` and the harness of the tests. A [`NodeProcess`] owns its child
//! process: no other code sends it signals, and dropping the [`NodeProcess`] kills it.

mod local_cluster;
mod node_process;
mod readiness;

pub use local_cluster::{NodeAddresses, serve_arguments};
pub use node_process::{NodeProcess, log_tail, remove_inherited_settings};
pub use readiness::is_ready;
