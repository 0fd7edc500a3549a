//! Cluster data shown by commands. It is converted from API responses and rendered as text or JSON.
//!
//! Field names double as JSON field names. They must never change, because scripts depend on them. This
//! module neither calls the cluster nor prints anything.

mod cluster_status;
mod configs;
mod group;
pub(crate) mod group_member;
mod group_partition;
mod group_stall;
mod node;
mod node_progress;
mod partition;
mod plan;
mod queue;
mod reassignment;
mod replica;
mod reset_plan;
mod stop_check;
#[cfg(test)]
mod tests;

pub(crate) use cluster_status::render_status;
pub(crate) use configs::{config_table, configs_json};
pub(crate) use group::{GroupProtocolView, GroupStateView, GroupView, LagView, lag_table};
pub(crate) use group_partition::GroupPartitionView;
pub(crate) use group_stall::StallView;
pub(crate) use highwater_cli::args::PartitionName;
pub(crate) use highwater_diagnosis::{ClusterStatus, NodeMode, NodeView};
pub(crate) use node::{node_table, render_node};
pub(crate) use node_progress::NodeProgress;
pub(crate) use partition::{PartitionView, partition_table};
pub(crate) use plan::Plan;
pub(crate) use queue::{QueueSummaryView, QueueView, queue_table};
pub(crate) use reassignment::{ReassignmentView, reassignment_table};
pub(crate) use reset_plan::{OffsetChange, ResetPlan};
pub(crate) use stop_check::{StopCheck, stuck_lines};

/// Shows a cluster's name and id.
pub(crate) fn cluster_label(name: &str, id: &str) -> String {
    if name.is_empty() { id.to_owned() } else { format!("{name} ({id})") }
}

/// Formats node ids for tables: `1,2,3`.
fn ids(nodes: &[u64]) -> String {
    nodes.iter().map(u64::to_string).collect::<Vec<_>>().join(",")
}
