//! First step of a node's startup: opens the data directory and recovers the store. Corrupt data is set aside
//! if the cluster does not need it.

use std::path::PathBuf;
use std::sync::Arc;

use highwater_diagnosis::DAMAGED_AT_START;
use highwater_storage::checkpoint::CheckpointError;
use highwater_storage::directory::{
    DataDirectory, DirectoryOptions, Identity, JournalPlace, Shutdown, reserve,
};
use highwater_storage::disk::{Disk, RealDisk, blocking, blocking_in_place};
use highwater_storage::{OpenError, Store, StoreOptions};
use highwater_types::{Clock, RaftGroupId, Random, limits};
use tokio::sync::watch;

use super::bootstrap_or_join::{ClusterJoin, NewDirectory};
use super::discard_damaged_data::{self, DiscardCheck};
use super::environment::NodeData;
use crate::bootstrap::Stage;
use crate::cluster_client::Channels;
use crate::config::NodeConfig;
use crate::error::{NodeFailure, StartError};

/// Where a node's data and journal are.
pub(super) struct Location {
    pub(super) data: NodeData,
    /// The setting `data.journal_dir`.
    pub(super) journal_dir: Option<PathBuf>,
}

/// An open data directory and its store.
pub(super) struct Opened {
    pub(super) directory: DataDirectory,
    pub(super) store: Arc<Store>,
}

/// Opens the data directory and recovers the store on a blocking thread. If the journal fails later, the
/// failure is sent to `report`.
pub(super) async fn open(
    config: &NodeConfig,
    Location { data, journal_dir }: Location,
    channels: &Channels,
    join: &mut ClusterJoin,
    report: watch::Sender<Option<NodeFailure>>,
    clock: &Arc<dyn Clock>,
    random: &Arc<dyn Random>,
) -> Result<Opened, StartError> {
    let root = &config.data;
    let disk: Arc<dyn Disk> = match &data {
        NodeData::Directory => Arc::new(RealDisk::new(root.clone())),
        NodeData::Disk(disk) => Arc::clone(disk),
    };
    let is_born = blocking_in_place(|| DataDirectory::exists(&*disk, root))?;
    let journal = blocking_in_place(|| JournalPlace::of_setting(root, journal_dir.as_deref()))?;
    // Opening the directory checks this too, but a node that cannot start must neither ask to join a cluster nor give
    // up its reserve of disk space.
    blocking_in_place(|| journal.check(&*disk, root))?;
    let NewDirectory { options, confirm } = if is_born || config.founds_by_itself() {
        NewDirectory { options: DirectoryOptions::new(config.node, None), confirm: None }
    } else {
        join.wait(config, channels).await?
    };
    let mut recovery = Recovery {
        root: root.clone(),
        data,
        journal,
        store_options: store_options(config, report),
        clock: Arc::clone(clock),
        random: Arc::clone(random),
    };
    let (bootstrap, reserved) = (join.bootstrap(), Arc::clone(&disk));
    let (recovery, directory, store) = blocking(&*disk, move || {
        if is_born && recovery.release_reserve(&*reserved) {
            tracing::warn!("the disk is full or nearly so; the start uses the space that was reserved for it");
        }
        let directory = recovery.open_directory(&options)?;
        if let Some(confirm) = confirm {
            let Identity { cluster, founder, .. } = directory.identity();
            bootstrap.set_stage(Stage::InCluster { cluster, founder, is_member: false });
            // Ignore the error: the sender of the assignment might have stopped waiting.
            let _ = confirm.send(());
        }
        let store = recovery.open_store(&directory);
        Ok::<_, StartError>((recovery, directory, store))
    })
    .await?;
    let is_discarded = must_discard(&store, DiscardCheck::new(config, &directory), channels, join).await;
    let opened = blocking(&*disk, move || {
        if !is_discarded {
            return finish_recovery(directory, store?);
        }
        drop(store);
        recovery.start_empty(directory)
    })
    .await?;
    join.set_stage(opened.stage());
    Ok(opened)
}

/// Returns whether the node's data is damaged, and the cluster can do without it.
async fn must_discard(
    store: &Result<Arc<Store>, OpenError>,
    check: DiscardCheck,
    channels: &Channels,
    join: &ClusterJoin,
) -> bool {
    let Some(damage) = find_damage(store) else { return false };
    tracing::error!(damage, "the data of this node is damaged");
    if !store.as_deref().is_ok_and(lacks_metadata) || !check.has_peers() {
        return check.is_discardable_at_start(channels).await;
    }
    // Such a node could not even serve reads. If it exited, its service manager would restart it in a loop.
    let obstacle = format!("{DAMAGED_AT_START}{damage}; it waits until the cluster can do without that data");
    join.show_obstacle(Some(obstacle));
    check.wait_until_discardable(channels).await;
    join.show_obstacle(None);
    true
}

impl Opened {
    /// A node whose metadata log is empty has not become a member yet.
    fn stage(&self) -> Stage {
        let Identity { cluster, founder, .. } = self.directory.identity();
        let metadata = self.store.group(RaftGroupId::Metadata);
        let is_member = metadata.is_some_and(|log| log.bounds() != (None, None));
        Stage::InCluster { cluster, founder, is_member }
    }
}

/// The steps that wait for the disk, and therefore run on a blocking thread.
struct Recovery {
    root: PathBuf,
    data: NodeData,
    journal: JournalPlace,
    store_options: StoreOptions,
    clock: Arc<dyn Clock>,
    random: Arc<dyn Random>,
}

impl Recovery {
    /// Returns whether the disk was so full that its reserve was released. If that fails, the next step reports
    /// the cause.
    fn release_reserve(&self, disk: &dyn Disk) -> bool {
        reserve::release_if_short(disk, &self.store_options.journal).unwrap_or(false)
    }

    fn open_directory(&self, options: &DirectoryOptions) -> Result<DataDirectory, StartError> {
        let Self { root, journal, clock, random, .. } = self;
        let directory = match &self.data {
            NodeData::Directory => DataDirectory::open_with(root, journal, options, &**clock, &**random)?,
            NodeData::Disk(disk) => {
                DataDirectory::open_on_with(Arc::clone(disk), root, journal, options, &**clock, &**random)?
            }
        };
        if let Some(disk) = directory.disk().journal_disk()
            && self.release_reserve(&**disk)
        {
            tracing::warn!("the journal's disk is full or nearly so; the start uses the space reserved for it");
        }
        warn_of_recovery(&directory);
        Ok(directory)
    }

    fn open_store(&mut self, directory: &DataDirectory) -> Result<Arc<Store>, OpenError> {
        self.store_options.unreadable =
            directory.unreadable_files().map_err(disk_failed("reading the quarantine markers"))?;
        self.store_options.power_lost = directory.shutdown() == Shutdown::PowerLost;
        let journal_disk = directory.disk().journal_disk().unwrap_or(directory.disk());
        let total_bytes = journal_disk.total_bytes().map_err(disk_failed("measuring the disk"))?;
        self.store_options.journal = self.store_options.journal.fitted_to(total_bytes);
        Store::open(Arc::clone(directory.disk()), &self.store_options, &*self.random)
    }

    /// Sets the damaged data aside, and opens an empty store in its place.
    fn start_empty(self, directory: DataDirectory) -> Result<Opened, StartError> {
        let directory = discard_damaged_data::set_aside(directory, &*self.clock, &*self.random)?;
        let store_options = StoreOptions { unreadable: Vec::new(), power_lost: false, ..self.store_options };
        let store = Store::open(Arc::clone(directory.disk()), &store_options, &*self.random)?;
        finish_recovery(directory, store)
    }
}

/// Returns the store options. The caller must still set `unreadable` and `power_lost`, which depend on how the
/// previous process ended.
fn store_options(config: &NodeConfig, report: watch::Sender<Option<NodeFailure>>) -> StoreOptions {
    StoreOptions {
        journal: config.journal,
        mapped_segments_max: limits::MAPPED_SEGMENTS_MAX,
        unreadable: Vec::new(),
        power_lost: false,
        on_failure: Arc::new(move |error| {
            let failure = NodeFailure::Disk { reason: error.to_string() };
            report.send_replace(Some(failure));
        }),
    }
}

/// Marks the recovery as complete in the data directory. Does nothing if the recovery is incomplete and the
/// store is therefore read-only.
fn finish_recovery(directory: DataDirectory, store: Arc<Store>) -> Result<Opened, StartError> {
    if directory.shutdown() == Shutdown::PowerLost && store.quarantine().is_none() {
        tracing::warn!("the recovery is complete; all durable records are available");
        directory.mark_recovered().map_err(disk_failed("recording the recovery"))?;
    }
    Ok(Opened { directory, store })
}

fn disk_failed(doing: &'static str) -> impl FnOnce(std::io::Error) -> OpenError {
    move |source| OpenError::Io { doing, source }
}

fn warn_of_recovery(directory: &DataDirectory) {
    let Some(recovery) = directory.recovery() else { return };
    let cluster = directory.identity().cluster;
    let (was, at_ms) = (recovery.was.last().map(ToString::to_string), recovery.at.0);
    tracing::warn!(
        %cluster,
        was,
        at_ms,
        "the cluster lost its majority and was recovered from this node; records that only the other nodes had \
         are lost"
    );
}

/// Returns a description of damage that belongs to no single partition. A vote or an acknowledged record of any group
/// might then have been lost. The replicas of partitions heal on their own.
fn find_damage(opened: &Result<Arc<Store>, OpenError>) -> Option<String> {
    match opened {
        Ok(store) => {
            let of_metadata = || Some(store.group(RaftGroupId::Metadata)?.quarantine()?.to_owned());
            store.quarantine().map(str::to_owned).or_else(of_metadata)
        }
        Err(
            error @ (OpenError::Checkpoint(CheckpointError::Damaged { .. }) | OpenError::CheckpointMissing),
        ) => Some(error.to_string()),
        Err(_) => None,
    }
}

/// A damaged store has only the state of its last checkpoint, which in a young cluster is empty.
fn lacks_metadata(store: &Store) -> bool {
    store.group(RaftGroupId::Metadata).is_none_or(|log| log.applied_id().is_none())
}
