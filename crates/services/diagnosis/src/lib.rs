//! Tells from a cluster's status what is wrong, and what to do. The command line and the console give the same advice.
//!
//! Never does IO. The fields of these types are those of `--output json`, so their names must stay.

#![expect(missing_docs, reason = "docs/reference/json-output.md describes the fields")]

mod backup;
mod cluster_status;
mod findings;
mod node;

pub use backup::Backup;
pub use cluster_status::{Balancing, ClusterStatus, PartitionProblem, PartitionSet};
pub use findings::{DAMAGED_AT_START, Finding, FindingKind};
pub use node::{MetadataRole, NodeMode, NodeView};
