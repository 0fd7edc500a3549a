//! Takes a checkpoint whenever the journal requests one or [`super::periodic_maintenance`] needs one to free
//! segments.

use std::sync::Arc;
use std::time::Duration;

use highwater_consensus::ConsensusError;
use highwater_storage::directory::reserve;
use highwater_storage::disk::blocking;
use tokio_util::sync::CancellationToken;

use super::DiskFailure;
use crate::replicas::LocalReplicas;

/// Delay before a failed checkpoint is retried. A checkpoint can fail because the disk is full, for example.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// Takes checkpoints of the node's store.
#[derive(Clone)]
pub struct Checkpoints {
    replicas: Arc<LocalReplicas>,
    disk_failure: Arc<DiskFailure>,
}

impl Checkpoints {
    /// Takes no checkpoint yet. A failed one is reported to `disk_failure`.
    pub fn new(replicas: Arc<LocalReplicas>, disk_failure: Arc<DiskFailure>) -> Self {
        Self { replicas, disk_failure }
    }

    /// Takes a checkpoint whenever the journal requests one, until the broker stops. A checkpoint in progress
    /// is always completed.
    pub(super) async fn run(self, stopping: CancellationToken) {
        loop {
            tokio::select! {
                () = stopping.cancelled() => return,
                () = self.replicas.host().store().checkpoint_due() => {}
            }
            if !self.take().await {
                tokio::select! {
                    () = stopping.cancelled() => return,
                    () = tokio::time::sleep(RETRY_AFTER) => {}
                }
            }
        }
    }

    async fn release_reserve(&self) -> bool {
        let store = self.replicas.host().store();
        let (disk, Some(journal)) = (Arc::clone(store.disk()), store.journal_options()) else { return false };
        blocking(&**store.disk(), move || reserve::release_if_short(&*disk, &journal)).await.unwrap_or(false)
    }

    /// Deletes all journal files with applied records. After a failure, returns the reason for the operator.
    pub(super) async fn erase_journal(&self) -> Result<(), String> {
        let store = self.replicas.host().store();
        store.erase_journal().await.map_err(|error| error.to_string())?;
        match self.take().await && store.is_journal_erased() {
            true => Ok(()),
            false => Err("no checkpoint has freed the journal yet".to_owned()),
        }
    }

    /// Takes a checkpoint. Returns true on success.
    pub async fn take(&self) -> bool {
        let mut taken = self.replicas.host().checkpoint().await;
        // Only a checkpoint frees the journal and deleted segments, so it may use the reserve.
        if taken.as_ref().is_err_and(ConsensusError::is_no_space) && self.release_reserve().await {
            taken = self.replicas.host().checkpoint().await;
        }
        match taken {
            Ok(()) => true,
            Err(ConsensusError::Store(error)) if !error.is_transient() => {
                tracing::error!(%error, "a checkpoint failed: the node must end");
                self.disk_failure.report(error.to_string());
                false
            }
            Err(error) => {
                tracing::warn!(%error, "a checkpoint failed and will be tried again");
                false
            }
        }
    }
}
