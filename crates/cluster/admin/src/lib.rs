//! Operator requests: cluster status, node modes, node removal, reassignments, leader transfers and metrics.
//!
//! Requests that change the cluster only write the desired state to the metadata. The `upkeep` tasks
//! on the affected nodes then apply it. The `balancer` makes such requests in the place of an operator.

mod assign_replicas;
mod balancer;
mod balancer_status;
mod catch_up;
mod cluster_status;
mod discard_damaged_data;
mod elect_leaders;
#[cfg(test)]
mod fixtures;
mod heal_replicas;
mod log_directory;
mod metadata_quorum;
mod metrics;
mod node_report;
mod nodes;
mod partition_problems;
mod prepare_stop;
mod presence;
mod reassignments;
mod recover_partition;
mod remove_node;
mod replace_node;
mod stop_check;
mod transfer_leader;

use std::sync::{Arc, OnceLock};

use highwater_node_runtime::cluster::Cluster;
use highwater_node_runtime::leaders::Leaders;
use highwater_node_runtime::node_report::{SharedUser, TlsReport};
use highwater_node_runtime::remote::Remote;
use highwater_node_runtime::replicas::LocalReplicas;
use highwater_types::{Clock, Random};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

pub use assign_replicas::MovingPartition;
pub use balancer_status::Balancing;
pub use catch_up::CatchUp;
pub use cluster_status::{ClusterStatus, NodeStatus, PartitionProblem};
pub use elect_leaders::PreferredElection;
pub use log_directory::{LogDirectory, ReplicaSize};
pub use metrics::{ReplicationMetrics, TopicMetrics};
pub use nodes::{NodeDescription, NodeProgress, StuckPartition};
use partition_problems::ClusterReports;
use prepare_stop::AnnouncedStop;
pub use prepare_stop::StopProgress;
use presence::Presence;
pub use reassignments::{
    PlannedMove, PlannedReassignment, ReassignmentGoal, ReassignmentPlan, ReassignmentProgress,
};
pub use recover_partition::Recovery;
pub use remove_node::RemoveNode;
pub use stop_check::StopCheck;

type MemoryShortage = dyn Fn() -> Option<&'static str> + Send + Sync;

/// Serves operator requests.
pub struct Admin {
    cluster: Arc<Cluster>,
    leaders: Arc<Leaders>,
    replicas: Arc<LocalReplicas>,
    remote: Arc<dyn Remote>,
    clock: Arc<dyn Clock>,
    random: Arc<dyn Random>,
    /// Start time of the node, on the monotonic clock.
    started_at: Instant,
    presence: Presence,
    announced_stop: AnnouncedStop,
    stopping: CancellationToken,
    /// Function that reports the state of this node's certificate and connections
    /// ([`NodeReport::tls`](highwater_node_runtime::node_report::NodeReport::tls)). Unset on a node without TLS.
    tls: OnceLock<Box<dyn Fn() -> TlsReport + Send + Sync>>,
    memory_shortage: OnceLock<Box<MemoryShortage>>,
    shared_users: OnceLock<Box<SharedUsers>>,
}

type SharedUsers = dyn Fn(&str) -> Vec<SharedUser> + Send + Sync;

impl Admin {
    /// Creates the component, and starts no task.
    pub fn new(
        cluster: Arc<Cluster>,
        leaders: Arc<Leaders>,
        replicas: Arc<LocalReplicas>,
        remote: Arc<dyn Remote>,
        clock: Arc<dyn Clock>,
        random: Arc<dyn Random>,
        stopping: CancellationToken,
    ) -> Self {
        let (started_at, tls) = (Instant::now(), OnceLock::new());
        Self {
            cluster,
            leaders,
            replicas,
            remote,
            clock,
            random,
            started_at,
            presence: Presence::default(),
            announced_stop: AnnouncedStop::default(),
            stopping,
            tls,
            memory_shortage: OnceLock::new(),
            shared_users: OnceLock::new(),
        }
    }

    /// Sets the function that tells for what this node lacks memory, if it does.
    pub fn set_memory_shortage(&self, shortage: impl Fn() -> Option<&'static str> + Send + Sync + 'static) {
        self.memory_shortage.get_or_init(|| Box::new(shortage));
    }

    /// Sets the function that tells which users are shared under a mapping of subjects.
    pub fn set_shared_users(&self, shared: impl Fn(&str) -> Vec<SharedUser> + Send + Sync + 'static) {
        self.shared_users.get_or_init(|| Box::new(shared));
    }

    /// Sets the function that reports the state of this node's certificate and connections.
    pub fn set_tls_report(&self, report: impl Fn() -> TlsReport + Send + Sync + 'static) {
        // `set` fails only if the function is already set, so ignore the error.
        let _ = self.tls.set(Box::new(report));
    }
}
