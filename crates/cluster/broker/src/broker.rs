//! Assembles, starts and stops the components of the broker.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, join};
use highwater_admin::Admin;
use highwater_archive::Archive;
use highwater_consensus::{ConsensusError, RaftHost};
use highwater_node_runtime::cluster::topic_catalog::ClusterTopics;
use highwater_node_runtime::cluster::{Cluster, KnownNodes, ProducerIds};
use highwater_node_runtime::error::BrokerError;
use highwater_node_runtime::options::BrokerOptions;
use highwater_node_runtime::remote::Remote;
use highwater_node_runtime::replicas::{Decided, GroupShardParts, LocalReplicas};
use highwater_node_runtime::transactions::Transactions;
use highwater_node_runtime::upkeep::{DiskFailure, Upkeep};
use highwater_restore_points::Backups;
use highwater_types::{Clock, ErrorCode, Random};
use tokio::sync::{Mutex, mpsc};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::groups::ConsumerGroups;
use crate::partitions::{Partitions, RequestMetrics};
use crate::queues::Queues;
use crate::topics::{TopicDefaults, Topics};

/// A running broker. Requests go to its components (for example, `broker.partitions().submit(…)`).
pub struct Broker {
    cluster: Arc<Cluster>,
    producer_ids: ProducerIds,
    partitions: Arc<Partitions>,
    topics: Arc<Topics>,
    groups: ConsumerGroups,
    transactions: Arc<Transactions>,
    queues: Queues,
    admin: Arc<Admin>,
    backups: Arc<Backups>,
    replicas: Arc<LocalReplicas>,
    clock: Arc<dyn Clock>,
    random: Arc<dyn Random>,
    disk_failure: Arc<DiskFailure>,
    stopping: CancellationToken,
    tasks: Mutex<Vec<JoinHandle<()>>>,
}

impl Broker {
    /// Starts the metadata group, then all replicas assigned to this node, then the background tasks. Returns
    /// once every replica has either started or failed to start. Through `known`, the caller can read this
    /// node's metadata while the broker is still starting.
    ///
    /// # Errors
    /// Returns an error if the metadata group fails to start or the cluster rejects this node.
    ///
    /// If a replica fails to start, the broker starts anyway. Requests for the replica's partition then fail
    /// with the reason. The broker also starts if the journal is corrupt but the last checkpoint contains the
    /// metadata. The node is then read-only (see [`Cluster::read_only`]).
    pub fn start(
        options: BrokerOptions,
        host: Arc<RaftHost>,
        remote: Arc<dyn Remote>,
        clock: Arc<dyn Clock>,
        random: Arc<dyn Random>,
        known: KnownNodes,
    ) -> BoxFuture<'static, Result<Arc<Self>, BrokerError>> {
        // Boxed so that this large future is compiled here and not in every caller.
        async move {
            let stopping = CancellationToken::new();
            let cluster = {
                let (host, remote, clock) = (Arc::clone(&host), Arc::clone(&remote), Arc::clone(&clock));
                Cluster::start(&options, known, host, remote, clock, stopping.clone()).await?
            };
            let (decided, unsent) = mpsc::unbounded_channel();
            let shard_parts = GroupShardParts {
                decided,
                topics: Arc::new(ClusterTopics(Arc::clone(&cluster))),
                config: options.groups.clone(),
                stopping: stopping.clone(),
            };
            let archive = open_archive(&options, &host, &random);
            let replicas = LocalReplicas::new(options.node, host, Arc::clone(&clock), shard_parts, archive);
            let upkeep = Upkeep {
                cleaner_bytes_max: options.outbound_bytes_max / 2,
                cluster,
                leaders: Arc::default(),
                replicas: Arc::new(replicas),
                remote,
                clock,
                random,
                disk_failure: Arc::default(),
                stopping,
            };
            let mut broker = Self::assemble(&options, &upkeep);
            let interval = options.maintenance_interval;
            let mut tasks = upkeep
                .start(interval, options.scrub_bytes_per_second, options.catch_up_bytes_per_second)
                .await?;
            tasks.push(broker.start_self_care());
            tasks.push(broker.start_ending_transactions(unsent, interval));
            tasks.extend(broker.backups.start(interval));
            broker.tasks = Mutex::new(tasks);
            Ok(Arc::new(broker))
        }
        .boxed()
    }

    /// Builds the components that serve requests, on the parts that they share with the background tasks. Starts
    /// no task.
    fn assemble(options: &BrokerOptions, upkeep: &Upkeep) -> Self {
        let Upkeep { cluster, leaders, replicas, remote, clock, random, disk_failure, stopping, .. } =
            upkeep.clone();
        let transactions = Arc::new(Transactions::new(
            Arc::clone(&cluster),
            Arc::clone(&leaders),
            Arc::clone(&replicas),
            Arc::clone(&remote),
        ));
        let partitions = Arc::new(Partitions::new(
            Arc::clone(&cluster),
            Arc::clone(&leaders),
            Arc::clone(&replicas),
            Arc::clone(&transactions),
            options,
            stopping.clone(),
        ));
        let topics = Arc::new(Topics::new(
            Arc::clone(&cluster),
            Arc::clone(&replicas),
            Arc::clone(&partitions),
            TopicDefaults::of(options),
            Arc::clone(&clock),
            Arc::clone(&random),
            stopping.clone(),
        ));
        let groups = ConsumerGroups::new(
            Arc::clone(&cluster),
            Arc::clone(&leaders),
            Arc::clone(&replicas),
            Arc::clone(&topics),
            Arc::clone(&transactions),
            options,
            stopping.clone(),
        );
        let queues = Queues::new(
            Arc::clone(&cluster),
            Arc::clone(&topics),
            Arc::clone(&clock),
            Arc::clone(&random),
            stopping.clone(),
        );
        let admin = Arc::new(Admin::new(
            Arc::clone(&cluster),
            leaders,
            Arc::clone(&replicas),
            remote,
            Arc::clone(&clock),
            Arc::clone(&random),
            stopping.clone(),
        ));
        Self {
            backups: Arc::new(Backups::new(upkeep, Arc::clone(&transactions))),
            producer_ids: ProducerIds::new(Arc::clone(&cluster)),
            cluster,
            partitions,
            topics,
            groups,
            transactions,
            queues,
            admin,
            replicas,
            clock,
            random,
            disk_failure,
            stopping,
            tasks: Mutex::default(),
        }
    }

    fn start_self_care(&self) -> JoinHandle<()> {
        let (admin, stopping) = (Arc::clone(&self.admin), self.stopping.clone());
        tokio::spawn(async move {
            let care =
                async { tokio::join!(admin.balance(), admin.heal_replicas(), admin.continue_from_survivors()) };
            stopping.run_until_cancelled(care).await;
        })
    }

    /// Sends the markers of decided transactions, and looks for orphaned transactions at each `interval`.
    fn start_ending_transactions(
        &self,
        unsent: mpsc::UnboundedReceiver<Decided>,
        interval: Duration,
    ) -> JoinHandle<()> {
        let (transactions, stopping) = (Arc::clone(&self.transactions), self.stopping.clone());
        tokio::spawn(async move {
            let ending = join(transactions.send_markers(unsent), transactions.abort_orphans(interval));
            stopping.run_until_cancelled(ending).await;
        })
    }

    /// Returns the component that manages the metadata and the nodes of the cluster.
    pub fn cluster(&self) -> &Arc<Cluster> {
        &self.cluster
    }

    /// Returns the allocator for producer ids.
    pub fn producer_ids(&self) -> &ProducerIds {
        &self.producer_ids
    }

    /// Returns the component for produce, fetch, subscribe, offset lookup and record deletion requests.
    pub fn partitions(&self) -> &Arc<Partitions> {
        &self.partitions
    }

    /// Returns the component that creates, changes, describes and deletes topics.
    pub fn topics(&self) -> &Topics {
        &self.topics
    }

    /// Returns the component for consumer group membership and committed offsets.
    pub fn groups(&self) -> &ConsumerGroups {
        &self.groups
    }

    /// Returns the component that reaches the coordinators of transactions.
    pub fn transactions(&self) -> &Transactions {
        &self.transactions
    }

    /// Returns the component for exchanges, queues and bindings.
    pub fn queues(&self) -> &Queues {
        &self.queues
    }

    /// Returns the component for operator requests: cluster status, node administration, reassignments and
    /// metrics.
    pub fn admin(&self) -> &Admin {
        &self.admin
    }

    /// Returns the component for restore points and restores.
    pub fn backups(&self) -> &Backups {
        &self.backups
    }

    /// Returns the node's wall clock.
    pub fn clock(&self) -> &Arc<dyn Clock> {
        &self.clock
    }

    /// Returns the node's source of randomness.
    pub fn random(&self) -> &Arc<dyn Random> {
        &self.random
    }

    /// Returns the latencies and error counts of client requests.
    pub fn request_metrics(&self) -> RequestMetrics {
        self.partitions.request_metrics(self.groups.commit_us())
    }

    /// Logs a warning about records that may have been lost. Call this after startup if the contents of the
    /// page cache might have been lost since the last run, for example in a power failure.
    pub fn warn_of_power_loss(&self) {
        self.replicas.warn_of_power_loss(&self.cluster.image());
    }

    /// Waits until the disk or a Raft group fails, and returns the reason. The node must then exit and replay
    /// the Raft log on the next start. It must not retry a failed sync, because the retry could succeed even
    /// though the kernel has dropped the unsynced pages (R2). Cancel-safe.
    pub async fn disk_failed(&self) -> String {
        tokio::select! {
            reason = self.disk_failure.wait() => reason,
            reason = self.replicas.host().failed() => reason,
        }
    }

    /// Stops accepting requests. Requests that wait for new records or for space in the in-flight budget fail
    /// with `UNAVAILABLE`. Batches that are already queued are still appended.
    pub fn stop_requests(&self) {
        self.stopping.cancel();
    }

    /// Stops accepting requests, stops all Raft groups, takes a final checkpoint and closes the store. Requests
    /// that are still waiting get an error.
    ///
    /// # Errors
    /// Returns an error if the final checkpoint fails. The code is `NO_SPACE` if the disk is full. No data is
    /// lost, because the next start replays the journal.
    pub async fn shutdown(&self) -> Result<(), BrokerError> {
        self.stopping.cancel();
        for task in self.tasks.lock().await.drain(..) {
            if let Err(error) = task.await {
                tracing::error!(%error, "a task of the broker failed");
            }
        }
        self.replicas.shutdown().await.map_err(|error| {
            let full = matches!(&error, ConsensusError::Store(error) if error.is_no_space());
            let code = if full { ErrorCode::NoSpace } else { ErrorCode::Internal };
            BrokerError::new(code, format!("the last checkpoint failed: {error}"))
        })
    }
}

/// Returns `None` if the node has no bucket.
fn open_archive(options: &BrokerOptions, host: &RaftHost, random: &Arc<dyn Random>) -> Option<Arc<Archive>> {
    Some(Archive::with_restore_bucket(
        options.bucket.clone()?,
        options.restore_bucket.clone(),
        options.cluster,
        Arc::clone(host.store().disk()),
        Arc::clone(random),
        options.bucket_cache_bytes_max,
    ))
}
