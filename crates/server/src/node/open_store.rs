//! First step of a node's startup: opens the data directory and recovers the store. Corrupt data is set aside
//! if the cluster does not need it.

use std::path::PathBuf;
use std::sync::Arc;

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
    let (clock, random) = (Arc::clone(clock), Arc::clone(random));
    let mut store_options = store_options(config, report);
    let root = config.data.clone();
    let disk: Arc<dyn Disk> = match &data {
        NodeData::Directory => Arc::new(RealDisk::new(root.clone())),
        NodeData::Disk(disk) => Arc::clone(disk),
    };
    let is_born = blocking_in_place(|| DataDirectory::exists(&*disk, &config.data))?;
    // Check the journal first, so that a node that cannot start does not ask to join a cluster.
    let journal = blocking_in_place(|| {
        let journal = JournalPlace::of_setting(&root, journal_dir.as_deref())?;
        journal.check(&*disk, &root).map(|()| journal)
    })?;
    let NewDirectory { options, confirm } = if is_born || config.founds_by_itself() {
        NewDirectory { options: DirectoryOptions::new(config.node, None), confirm: None }
    } else {
        join.wait(config, channels).await
    };
    let bootstrap = join.bootstrap();
    let (clock_again, random_again) = (Arc::clone(&clock), Arc::clone(&random));
    let reserved = Arc::clone(&disk);
    let (directory, opened, store_options) = blocking(&*disk, move || {
        // If this fails, opening the directory reports the cause.
        if is_born && reserve::release_if_short(&*reserved, &store_options.journal).unwrap_or(false) {
            tracing::warn!("the disk is full or nearly so; the start uses the space that was reserved for it");
        }
        let directory = match data {
            NodeData::Directory => DataDirectory::open_with(&root, &journal, &options, &*clock, &*random)?,
            NodeData::Disk(disk) => {
                DataDirectory::open_on_with(disk, &root, &journal, &options, &*clock, &*random)?
            }
        };
        if let Some(disk) = directory.disk().journal_disk()
            && reserve::release_if_short(&**disk, &store_options.journal).unwrap_or(false)
        {
            tracing::warn!("the journal's disk is full or nearly so; the start uses the space reserved for it");
        }
        let Identity { cluster, founder, .. } = directory.identity();
        warn_of_recovery(&directory);
        if let Some(confirm) = confirm {
            bootstrap.set_stage(Stage::InCluster { cluster, founder, is_member: false });
            // Ignore the error: the sender of the assignment might have stopped waiting.
            let _ = confirm.send(());
        }
        store_options.unreadable =
            directory.unreadable_files().map_err(disk_failed("reading the quarantine markers"))?;
        store_options.power_lost = directory.shutdown() == Shutdown::PowerLost;
        let opened = Store::open(Arc::clone(directory.disk()), &store_options, &*random);
        Ok::<_, StartError>((directory, opened, store_options))
    })
    .await?;
    let is_discarded = match find_damage(&opened) {
        Some(damage) => {
            tracing::error!(damage, "the data of this node is damaged");
            DiscardCheck::new(config, &directory).is_discardable_at_start(channels).await
        }
        None => false,
    };
    let opened = blocking(&*disk, move || {
        if !is_discarded {
            return finish_recovery(directory, opened?);
        }
        drop(opened);
        let directory = discard_damaged_data::set_aside(directory, &*clock_again, &*random_again)?;
        let store_options = StoreOptions { unreadable: Vec::new(), power_lost: false, ..store_options };
        let store = Store::open(Arc::clone(directory.disk()), &store_options, &*random_again)?;
        finish_recovery(directory, store)
    })
    .await?;
    let Identity { cluster, founder, .. } = opened.directory.identity();
    let metadata = opened.store.group(RaftGroupId::Metadata);
    let is_member = metadata.is_some_and(|log| log.bounds() != (None, None));
    join.set_stage(Stage::InCluster { cluster, founder, is_member });
    Ok(opened)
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

/// Returns a description of the corruption if the journal, a checkpoint or the log of a whole replica is corrupt. In
/// this case, a vote or an acknowledged record might have been lost. Damaged segments are repaired instead.
fn find_damage(opened: &Result<Arc<Store>, OpenError>) -> Option<String> {
    match opened {
        Ok(store) => {
            let of_replica = |id| Some(format!("{id}: {}", store.group(id)?.quarantine()?));
            store.quarantine().map(str::to_owned).or_else(|| store.groups().into_iter().find_map(of_replica))
        }
        Err(
            error @ (OpenError::Checkpoint(CheckpointError::Damaged { .. }) | OpenError::CheckpointMissing),
        ) => Some(error.to_string()),
        Err(_) => None,
    }
}
