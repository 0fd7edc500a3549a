//! Detects that a copy of the cluster's disks uses the same folder (B9).
//!
//! Points and objects prove nothing, because a deposed leader leaves the same ones as a copy. A [`Stamp`] is put only after
//! the metadata has recorded it, so no failure within one history looks like a fork. A history puts its stamp, and then lists
//! the others, before it records the next one. Of two histories, the later one at a number therefore sees the other.

use std::time::Duration;

use bytes::Bytes;
use highwater_archive::{Archive, ArchiveError};
use highwater_controller::BackupChange;
use highwater_node_runtime::error::BrokerError;
use highwater_types::{ClusterId, Stamp};
use tokio::time::sleep;

use super::{Backups, Work};

/// The highest stamp would do, but the listing of a directory may miss files that come and go meanwhile.
const STAMPS_KEPT: usize = 32;
const STAMP_TEXT: &[u8] = b"A Highwater cluster recognizes copies of its disks by these objects.\n";
const FORK_TEXT: &str = "two histories share this cluster's folder in the bucket, because a copy of its disks was started, so \
    nothing is deleted there: stop one of them for good, and run `highwater backup take-over` on the other";

/// Who writes to the cluster's folder.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Folder {
    Own,
    Forked,
}

/// What a listing of the stamps has found.
pub(crate) struct Stamps {
    pub(crate) sorted: Vec<Stamp>,
    /// [`Folder::Forked`] if some history has reported a fork.
    pub(crate) folder: Folder,
}

impl Backups {
    /// Leaves proof that this history has gone on, which every earlier copy of the disks will find.
    pub(crate) async fn stamp(&self) -> Result<(), BrokerError> {
        let last = self.recorded_stamp();
        if self.check_folder().await? == Folder::Own {
            // Another history may put the same number meanwhile, so the folder is checked again afterwards.
            self.record_stamp_after(last).await?;
            self.check_folder().await?;
        }
        Ok(())
    }

    /// Records the next stamp, and puts it into the bucket. If another node is faster, puts that node's stamp.
    pub(crate) async fn record_stamp_after(&self, last: Option<Stamp>) -> Result<(), BrokerError> {
        let number = last.map_or(1, |last| last.number.saturating_add(1));
        self.propose(BackupChange::Stamp(Stamp { number, nonce: self.random.next_u64() })).await?;
        if let Some(recorded) = self.recorded_stamp() {
            self.put_stamp(recorded).await?;
        }
        Ok(())
    }

    /// Looks for the stamps of another history, reports a fork, and updates the status.
    pub(crate) async fn check_folder(&self) -> Result<Folder, BrokerError> {
        let archive = self.archive()?;
        let own = self.recorded_stamp();
        let mut listed = list_stamps(archive).await?;
        // The node that recorded the stamp may have stopped before it put it.
        if let Some(own) = own
            && !listed.sorted.contains(&own)
        {
            self.put_stamp(own).await?;
            listed = list_stamps(archive).await?;
        }
        let Stamps { sorted: stamps, folder } = listed;
        if folder == Folder::Own && Stamp::prove_fork(&stamps, self.recorded_stamp()) {
            // This node's metadata may only be behind.
            self.cluster.refresh().await?;
            if Stamp::prove_fork(&stamps, self.recorded_stamp()) {
                self.report_fork().await?;
                return Ok(Folder::Forked);
            }
        }
        self.note(Work::Fork, (folder == Folder::Forked).then(|| FORK_TEXT.to_owned()));
        if folder == Folder::Own && stamps.len() >= 2 * STAMPS_KEPT {
            // A bucket that refuses to delete must still get restore points. The sweep reports it.
            let _ = delete_stamps(archive, &stamps[..stamps.len() - STAMPS_KEPT]).await;
        }
        Ok(folder)
    }

    /// Tells all histories, and whoever restores from the folder.
    pub(crate) async fn report_fork(&self) -> Result<(), BrokerError> {
        let archive = self.archive()?;
        self.note(Work::Fork, Some(FORK_TEXT.to_owned()));
        archive
            .put(&Stamp::key_of_fork(archive.cluster()), vec![Bytes::from_static(FORK_TEXT.as_bytes())])
            .await?;
        self.ask_all_to_check().await
    }

    pub(crate) fn knows_of_fork(&self) -> bool {
        self.problems.lock().contains_key(&Work::Fork)
    }

    /// Reaches a history whose next restore point is far off. Polling one object is much cheaper than listing.
    pub(crate) async fn ask_all_to_check(&self) -> Result<(), BrokerError> {
        let archive = self.archive()?;
        let signal = format!("{:016x}\n", self.random.next_u64());
        Ok(archive.put(&key_of_signal(archive.cluster()), vec![signal.into()]).await?)
    }

    /// Leaves it to [`Backups::watch_bucket`] to report a bucket that fails.
    pub(crate) async fn watch_for_fork(&self, every: Duration) {
        let Ok(archive) = self.archive() else { return };
        let key = key_of_signal(archive.cluster());
        let mut answered = None;
        loop {
            if self.cluster.image().backup().claim.is_some() {
                let signal = archive.get(&key, None).await.ok();
                // A known fork is checked in every round, so that the node notices when an operator has ended it.
                let is_due = (signal.is_some() && signal != answered) || self.knows_of_fork();
                if is_due && self.check_folder().await.is_ok() {
                    answered = signal;
                }
            }
            sleep(every).await;
        }
    }

    pub(crate) fn recorded_stamp(&self) -> Option<Stamp> {
        self.cluster.image().backup().stamp
    }

    async fn put_stamp(&self, stamp: Stamp) -> Result<(), ArchiveError> {
        let archive = self.archive()?;
        archive.put(&stamp.key(archive.cluster()), vec![Bytes::from_static(STAMP_TEXT)]).await
    }
}

fn key_of_signal(cluster: ClusterId) -> String {
    format!("{}/signal", Stamp::folder(cluster))
}

pub(crate) async fn list_stamps(archive: &Archive) -> Result<Stamps, ArchiveError> {
    let keys = archive.list(&Stamp::folder(archive.cluster()), Some).await?;
    let mut sorted: Vec<_> = keys.iter().filter_map(|key| Stamp::parse(key)).collect();
    sorted.sort_unstable();
    sorted.dedup();
    let folder =
        if keys.contains(&Stamp::key_of_fork(archive.cluster())) { Folder::Forked } else { Folder::Own };
    Ok(Stamps { sorted, folder })
}

pub(crate) async fn delete_stamps(archive: &Archive, stamps: &[Stamp]) -> Result<(), ArchiveError> {
    let keys: Vec<_> = stamps.iter().map(|stamp| stamp.key(archive.cluster())).collect();
    archive.delete(&keys).await
}
