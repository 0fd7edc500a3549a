//! A node's work with the bucket: uploads, restore points, the deletion of garbage, and restores.
//!
//! | Task | Runs on | Responsibility |
//! | --- | --- | --- |
//! | `check_bucket` | each node | whether the bucket works, and is the cluster's |
//! | `detect_fork` | each node | whether a copy of the cluster's disks uses the same folder |
//! | `upload` | each leader of a partition | uploads, local retention, and the compaction of objects |
//! | `return_records` | each node | downloads restored records; `end_return` finds out when all nodes have them |
//! | `standby` | each node of an empty cluster | which point a restore would take |
//! | `schedule_points` | the metadata leader | restore points; `take_point` calls `point_steps` on each node |
//! | `sweep` | the metadata leader | expiry and deletion |
//!
//! No task changes anything in the bucket before the metadata has a claim, which needs the feature level.

mod ask_leaders;
mod calls;
mod check_bucket;
mod choose_point;
mod cluster_names;
mod complete_points;
mod cut;
mod detect_fork;
mod draft;
mod end_return;
mod find_garbage;
mod point_steps;
mod resolve_fork;
mod restore;
mod return_records;
mod revival;
mod schedule_points;
mod standby;
mod status;
mod sweep;
mod take_point;
mod upload;
mod upload_tails;
mod verify;

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use highwater_archive::{Archive, ArchiveError, RestorePoint};
use highwater_controller::{BackupChange, MetadataCommand, MetadataImage, codec};
use highwater_node_runtime::cluster::Cluster;
use highwater_node_runtime::error::BrokerError;
use highwater_node_runtime::leaders::Leaders;
use highwater_node_runtime::remote::Remote;
use highwater_node_runtime::replicas::LocalReplicas;
use highwater_node_runtime::transactions::Transactions;
use highwater_node_runtime::upkeep::{Checkpoints, Upkeep};
use highwater_partition::{Archiver, ArchiverOptions};
use highwater_types::{Clock, ClusterId, ErrorCode, MetadataVersion, Random};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

pub use highwater_archive::{BucketReport, PointKind};

pub use self::choose_point::PointChoice;
pub use self::cluster_names::SavedCluster;
pub use self::restore::{RestoreMode, RestoreTopic, Restored};
pub use self::schedule_points::RequestedPoint;
pub use self::standby::Standby;
pub use self::status::BackupStatus;
pub use self::verify::Verified;

/// Each of these transfers has up to one object in memory.
const CONCURRENT_TRANSFERS: usize = 4;
/// Poll interval while a task waits for a leader or for the metadata. Short compared with an election.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// The component for backup and tiered storage.
pub struct Backups {
    cluster: Arc<Cluster>,
    leaders: Arc<Leaders>,
    replicas: Arc<LocalReplicas>,
    transactions: Arc<Transactions>,
    checkpoints: Checkpoints,
    remote: Arc<dyn Remote>,
    clock: Arc<dyn Clock>,
    random: Arc<dyn Random>,
    stopping: CancellationToken,
    problems: Mutex<BTreeMap<Work, String>>,
    /// The point that an operator waits for.
    wanted: Mutex<Option<schedule_points::WantedPoint>>,
    point_wanted: Notify,
    checks: complete_points::Checks,
    decoded: Mutex<Vec<(Weak<RestorePoint>, MetadataImage)>>,
    standby: Mutex<Standby>,
}

/// What can fail in the background. Each has at most one problem in the status.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Work {
    Access,
    Fork,
    Upload,
    Stamp,
    Copy,
    Check,
    Return,
    Rewrite,
    RestorePoint,
    Sweep,
    Standby,
}

impl Backups {
    /// Creates the component, and starts no task.
    pub fn new(upkeep: &Upkeep, transactions: Arc<Transactions>) -> Self {
        let Upkeep { cluster, leaders, replicas, remote, clock, random, stopping, .. } = upkeep.clone();
        Self {
            cluster,
            leaders,
            replicas,
            transactions,
            checkpoints: Checkpoints::new(Arc::clone(&upkeep.replicas), Arc::clone(&upkeep.disk_failure)),
            remote,
            clock,
            random,
            stopping,
            problems: Mutex::default(),
            wanted: Mutex::default(),
            point_wanted: Notify::new(),
            checks: Mutex::default(),
            decoded: Mutex::default(),
            standby: Mutex::default(),
        }
    }

    /// Starts the tasks, unless the node is read-only. They end when the node stops.
    pub fn start(self: &Arc<Self>, every: Duration) -> Option<JoinHandle<()>> {
        if self.cluster.read_only().is_some() {
            return None;
        }
        let backups = Arc::clone(self);
        Some(tokio::spawn(async move {
            let tasks = async {
                // A node whose bucket was taken away still closes its manifests.
                if backups.archive().is_err() {
                    let _ = backups.cluster.watch().wait_for(|image| image.backup().claim.is_some()).await;
                }
                join_all([
                    backups.copy_borrowed(every).boxed(),
                    backups.check_recovered(every).boxed(),
                    backups.return_records(every).boxed(),
                    backups.end_returns(every).boxed(),
                    backups.watch_bucket(every).boxed(),
                    backups.watch_for_fork(every).boxed(),
                    backups.upload(every).boxed(),
                    backups.rewrite(every).boxed(),
                    backups.take_points(every).boxed(),
                    backups.sweep(every).boxed(),
                    backups.watch_standby().boxed(),
                ])
                .await
            };
            backups.stopping.run_until_cancelled(tasks).await;
        }))
    }

    fn archive(&self) -> Result<&Arc<Archive>, ArchiveError> {
        self.replicas.archive()
    }

    fn cluster_id(&self) -> ClusterId {
        let (cluster, _) = self.cluster.identity();
        cluster
    }

    fn metadata_version(&self) -> MetadataVersion {
        self.cluster.image().version()
    }

    async fn wait_for_metadata(&self, version: MetadataVersion) -> Result<(), BrokerError> {
        self.cluster.wait_for_version(version.0).await
    }

    fn leads_metadata(&self) -> bool {
        self.cluster.metadata_group().status().is_serving
    }

    /// Returns the partitions that this node serves.
    fn archivers(&self) -> Vec<Archiver> {
        let partitions = self.replicas.partitions();
        // The version must be read after the partitions, so that it has all their topics (B4).
        let image = self.cluster.image();
        let options = ArchiverOptions {
            metadata_version: image.version(),
            is_backed_up: image.settings().is_backup_enabled(),
        };
        partitions.iter().filter_map(|partition| partition.archiver(options)).collect()
    }

    async fn propose(&self, change: BackupChange) -> Result<(), BrokerError> {
        self.cluster.propose(&MetadataCommand::ChangeBackup(change)).await?;
        Ok(())
    }

    /// Keeps the outcome of some work for the status, and logs when it begins or stops to fail.
    fn note(&self, work: Work, problem: Option<String>) {
        let mut problems = self.problems.lock();
        match (problems.remove(&work), &problem) {
            (None, Some(problem)) => {
                tracing::error!(?work, problem, "work with the bucket fails, and is tried again")
            }
            (Some(_), None) => tracing::info!(?work, "work with the bucket no longer fails"),
            _ => {}
        }
        problems.extend(problem.map(|problem| (work, problem)));
    }

    /// Decodes a point only once while the archive keeps it. A move from Kafka asks several times for each topic.
    pub(crate) fn cached_metadata_of(&self, point: &Arc<RestorePoint>) -> Result<MetadataImage, BrokerError> {
        let mut decoded = self.decoded.lock();
        decoded.retain(|(known, _)| known.strong_count() > 0);
        if let Some((_, saved)) = decoded.iter().find(|(known, _)| known.as_ptr() == Arc::as_ptr(point)) {
            return Ok(saved.clone());
        }
        metadata_of(point).inspect(|saved| decoded.push((Arc::downgrade(point), saved.clone())))
    }
}

fn metadata_of(point: &RestorePoint) -> Result<MetadataImage, BrokerError> {
    let unusable =
        |error| BrokerError::new(ErrorCode::Unsupported, format!("{} cannot be used: {error}", point.id));
    codec::decode_snapshot(&point.metadata).map_err(unusable)
}

fn unavailable(message: impl Into<String>) -> BrokerError {
    BrokerError::new(ErrorCode::Unavailable, message)
}
