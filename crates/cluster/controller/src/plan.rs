//! Planners for replica moves. They are pure functions of an image and a seed. The state machine validates each
//! move again when it is requested. If a plan contains more moves than fit into one command, it can be executed
//! in parts, or recomputed after each part.
//!
//! Plans assign replicas only to serving nodes. Rack diversity comes first: a move reduces the rack diversity
//! of a partition only if no other node can take the replica.

mod balance;
mod balancer;
mod choose_target_node;
mod drain;
mod metadata_voters;
mod replication_factor;
mod topic_counts;

pub use balance::plan_balance;
pub use balancer::{
    BalancerMoves, BalancerPlan, DiskUse, NodeCondition, Observations, Obstacle, PartitionCondition,
    plan_next_moves, plan_troubles,
};
pub use drain::{DrainPlan, Stuck, plan_drain};
pub use metadata_voters::{metadata_voter_count, plan_metadata_voters};
pub use replication_factor::plan_replication;
