//! What a node runs whether or not clients call: its copy of the metadata, its replicas, and the tasks that keep the
//! replicas as the metadata describes them. It knows no client and no protocol.
//!
//! Each component uses only those to its right:
//!
//! ```text
//! transactions ─┬─▶ leaders ─▶ replicas
//!       upkeep ─┴─▶ cluster
//! ```

pub mod cluster;
pub mod coordinator_error;
pub mod error;
#[cfg(test)]
mod fixtures;
pub mod leaders;
pub mod node_fault;
pub mod node_report;
pub mod options;
pub mod remote;
pub mod replicas;
pub mod request;
pub mod transactions;
pub mod upkeep;
