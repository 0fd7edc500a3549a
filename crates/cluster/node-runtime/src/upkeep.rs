//! Background tasks that keep this node and the cluster in the state described by the metadata.
//!
//! | Task | Responsibility |
//! | --- | --- |
//! | `connect_to_nodes` | connections to other nodes |
//! | `find_nodes` | new addresses of unreachable nodes |
//! | `supervise_metadata` | voters and feature level, on the metadata leader; uses `drain_nodes` and `delete_exclusive_queues` |
//! | `reconcile_replicas` | replicas running on this node |
//! | `supervise_partitions` | members of the Raft groups led by this node |
//! | `balance_leaders` | leadership transfers to other nodes |
//! | `wake_readers` | long polls on leaders that have lost their quorum |
//! | `periodic_maintenance` | retention and data removal; uses `move_log_starts`, `remove_deleted_topics`, `remove_replicas` and `erase_journal` |
//! | `schedule_compaction`, `cleaner` | log compaction |
//! | `index_keys` | the index of keyed partitions |
//! | `watch_disk` | a full disk, and the space that is reserved for it |
//! | `watch_machine` | stalls of the workers, and the log lines about a disk, clock or link that half works |
//! | `checkpoints` | checkpoint scheduling |
//! | `repair_corrupt_segments`, [`scrub`] | detection and repair of corrupt segments |
//!
//! Each task owns only the components it needs. Tasks never call each other. They communicate through the
//! metadata and the state of the replicas.

mod balance_leaders;
mod changed_topics;
mod checkpoints;
mod cleaner;
mod connect_to_nodes;
mod delete_exclusive_queues;
mod disk_failure;
mod drain_nodes;
mod erase_journal;
mod find_nodes;
mod index_keys;
mod move_log_starts;
mod periodic_maintenance;
mod raise_feature_level;
mod reconcile_replicas;
mod remove_deleted_topics;
mod remove_replicas;
mod repair_corrupt_segments;
mod schedule_compaction;
mod start_replica_moves;
mod supervise_metadata;
mod supervise_partitions;
mod throttle_replication;
mod wake_readers;
mod watch_disk;
mod watch_machine;

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use highwater_consensus::scrub;
use highwater_types::{Clock, Random};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::cluster::Cluster;
use crate::error::BrokerError;
use crate::leaders::Leaders;
use crate::remote::Remote;
use crate::replicas::LocalReplicas;

use balance_leaders::LeaderBalancer;
pub use checkpoints::Checkpoints;
use delete_exclusive_queues::ExclusiveQueues;
pub use disk_failure::DiskFailure;
use drain_nodes::NodeDrain;
use periodic_maintenance::Maintenance;
use reconcile_replicas::ReplicaReconciler;
use supervise_metadata::MetadataSupervisor;
use supervise_partitions::PartitionSupervisor;

/// Delay between a change and the check that it triggers. A single event, such as a node failure, can change many Raft
/// groups at once. The delay lets one check cover all of them.
const SETTLE: Duration = Duration::from_millis(20);
/// Ratio of the pause after a check to the duration of the check. Limits the CPU time on a node with thousands of partitions.
const PAUSE_FACTOR: u32 = 20;

/// Dependencies of the background tasks. Each task receives only those it needs, and ends when the broker stops.
#[derive(Clone)]
pub struct Upkeep {
    /// The metadata and the nodes.
    pub cluster: Arc<Cluster>,
    /// The known leader of each partition.
    pub leaders: Arc<Leaders>,
    /// The replicas on this node.
    pub replicas: Arc<LocalReplicas>,
    /// Calls to other nodes.
    pub remote: Arc<dyn Remote>,
    /// The node's wall clock.
    pub clock: Arc<dyn Clock>,
    /// The node's source of randomness.
    pub random: Arc<dyn Random>,
    /// Where a task reports that the disk has failed.
    pub disk_failure: Arc<DiskFailure>,
    /// Ends all tasks.
    pub stopping: CancellationToken,
    /// The cleaner's part of the node's memory.
    pub cleaner_bytes_max: usize,
}

impl Upkeep {
    /// Joins the cluster, starts this node's replicas, and then starts all background tasks. On a read-only
    /// node, only starts the replicas.
    ///
    /// # Errors
    /// Returns an error if the cluster rejects this node.
    pub async fn start(
        self,
        maintenance_interval: Duration,
        scrub_bytes_per_second: u64,
        catch_up_bytes_per_second: u64,
    ) -> Result<Vec<JoinHandle<()>>, BrokerError> {
        let is_read_only = self.cluster.read_only().is_some();
        let mut tasks = Vec::new();
        if !is_read_only {
            let (cluster, host) = (Arc::clone(&self.cluster), Arc::clone(self.replicas.host()));
            host.store().allow_journal_compression();
            host.store().allow_direct_writes();
            let throttle = throttle_replication::throttle_replication(cluster, host, catch_up_bytes_per_second);
            tasks.push(tokio::spawn(self.until_stopped(throttle)));
            tasks.push(tokio::spawn(self.connect_to_nodes()));
            tasks.push(tokio::spawn(watch_machine::watch_machine(
                Arc::clone(&self.replicas),
                self.stopping.clone(),
            )));
            tasks.push(tokio::spawn(self.until_stopped(find_nodes::find_nodes(Arc::clone(&self.cluster)))));
            tasks.push(tokio::spawn(self.supervise_metadata()));
            if let Err(error) = self.cluster.join().await {
                self.stopping.cancel();
                return Err(error);
            }
        }
        let mut reconciler = ReplicaReconciler::new(Arc::clone(&self.replicas), self.cluster.watch());
        reconciler.catch_up().await;
        tasks.push(tokio::spawn(self.until_stopped(reconciler.run())));
        if !is_read_only {
            tasks.push(tokio::spawn(self.supervise_partitions()));
            let (cluster, leaders, replicas) = (&self.cluster, &self.leaders, &self.replicas);
            tasks.push(tokio::spawn(
                self.until_stopped(watch_disk::watch_disk(Arc::clone(leaders), Arc::clone(replicas))),
            ));
            let balancer = LeaderBalancer::new(Arc::clone(cluster), Arc::clone(leaders), Arc::clone(replicas));
            tasks.push(tokio::spawn(self.until_stopped(balancer.run())));
            tasks
                .push(tokio::spawn(self.until_stopped(wake_readers::wake_readers(Arc::clone(&self.replicas)))));
            let checkpoints = Checkpoints::new(Arc::clone(&self.replicas), Arc::clone(&self.disk_failure));
            let maintenance = self.maintenance(checkpoints.clone());
            tasks.push(tokio::spawn(self.until_stopped(maintenance.run(maintenance_interval))));
            let cleaner = cleaner::Cleaner::new(
                Arc::clone(cluster),
                Arc::clone(replicas),
                Arc::clone(&self.random),
                checkpoints.clone(),
                self.cleaner_bytes_max,
            );
            tasks.push(tokio::spawn(self.until_stopped(cleaner.run(maintenance_interval))));
            let schedule = schedule_compaction::schedule_compaction(
                Arc::clone(cluster),
                Arc::clone(replicas),
                maintenance_interval,
            );
            tasks.push(tokio::spawn(self.until_stopped(schedule)));
            tasks.push(tokio::spawn(self.until_stopped(index_keys::index_keys(Arc::clone(replicas)))));
            tasks.push(tokio::spawn(checkpoints.run(self.stopping.clone())));
            let repair =
                repair_corrupt_segments::repair(Arc::clone(&self.replicas), Arc::clone(&self.disk_failure));
            tasks.push(tokio::spawn(self.until_stopped(repair)));
            if scrub_bytes_per_second > 0 {
                let scrub = scrub(
                    Arc::clone(replicas.host()),
                    replicas.damage().clone(),
                    Arc::clone(&self.clock),
                    scrub_bytes_per_second,
                );
                tasks.push(tokio::spawn(self.until_stopped(scrub)));
            }
        }
        Ok(tasks)
    }

    fn connect_to_nodes(&self) -> BoxFuture<'static, ()> {
        let (cluster, leaders) = (Arc::clone(&self.cluster), Arc::clone(&self.leaders));
        let (replicas, remote) = (Arc::clone(&self.replicas), Arc::clone(&self.remote));
        connect_to_nodes::connect_to_nodes(cluster, leaders, replicas, remote, self.stopping.clone()).boxed()
    }

    fn supervise_metadata(&self) -> BoxFuture<'static, ()> {
        let drain = NodeDrain::new(
            Arc::clone(&self.cluster),
            Arc::clone(&self.leaders),
            Arc::clone(&self.replicas),
            Arc::clone(&self.clock),
            Arc::clone(&self.random),
        );
        let exclusive_queues = ExclusiveQueues::new(Arc::clone(&self.cluster), Arc::clone(&self.clock));
        let (cluster, leaders) = (Arc::clone(&self.cluster), Arc::clone(&self.leaders));
        self.until_stopped(MetadataSupervisor::new(cluster, leaders, drain, exclusive_queues).run())
    }

    fn supervise_partitions(&self) -> BoxFuture<'static, ()> {
        let (cluster, leaders) = (Arc::clone(&self.cluster), Arc::clone(&self.leaders));
        let supervisor = PartitionSupervisor::new(cluster, leaders, Arc::clone(&self.replicas));
        self.until_stopped(Arc::new(supervisor).run())
    }

    fn maintenance(&self, checkpoints: Checkpoints) -> Maintenance {
        let (cluster, replicas) = (Arc::clone(&self.cluster), Arc::clone(&self.replicas));
        Maintenance::new(cluster, Arc::clone(&self.leaders), replicas, Arc::clone(&self.clock), checkpoints)
    }

    /// Runs `task` until it finishes or the broker stops.
    fn until_stopped(&self, task: impl Future<Output = ()> + Send + 'static) -> BoxFuture<'static, ()> {
        let stopping = self.stopping.clone();
        async move {
            stopping.run_until_cancelled(task).await;
        }
        .boxed()
    }
}
