//! Checks that this node's bucket works, and that it is the one of the other nodes (B6).
//!
//! Without the claim, nodes with three local directories of the same name would delete records that only one of them has.

use std::time::Duration;

use bytes::Bytes;
use highwater_archive::{ArchiveError, ClaimKey};
use highwater_controller::{BackupChange, ClaimId, MetadataImage};
use highwater_node_runtime::error::BrokerError;
use highwater_types::dynamic_settings::needs_bucket;
use tokio::time::sleep;

use super::{Backups, Work, unavailable};

const CLAIM_TEXT: &[u8] = b"The nodes of a Highwater cluster recognize their bucket by this object.\n";

impl Backups {
    /// Only reports problems, because a bucket that fails must not keep the node from serving.
    pub(crate) async fn watch_bucket(&self, every: Duration) {
        let Ok(archive) = self.archive() else { return };
        while let Err(error) = self.try_each_right().await {
            self.note(Work::Access, Some(error.to_string()));
            sleep(every).await;
        }
        tracing::info!(bucket = archive.address(), "the bucket works");
        loop {
            let is_claimed = self.cluster.image().backup().claim.is_some();
            let problem = if is_claimed { self.check_claim().await.err() } else { None };
            self.note(Work::Access, problem.map(|error| error.message));
            archive.free_memory();
            sleep(every).await;
        }
    }

    pub(crate) async fn check_claim(&self) -> Result<(), BrokerError> {
        let Some(claim) = self.cluster.image().backup().claim else {
            return Err(unavailable("the cluster has not used its bucket yet"));
        };
        match self.archive()?.get(&self.key_of_claim(claim), None).await {
            Err(ArchiveError::Missing { key }) => Err(unavailable(format!(
                "{} lacks {key}, so it is not the cluster's bucket: give all nodes the same storage.url, and share a \
                 directory among them; if the bucket was lost, run `highwater backup create --full`",
                self.archive()?.address()
            ))),
            found => Ok(found.map(drop)?),
        }
    }

    /// Makes this node's bucket that of the cluster.
    pub(crate) async fn claim(&self, claim: ClaimId, replaces: Option<ClaimId>) -> Result<(), BrokerError> {
        self.archive()?.put(&self.key_of_claim(claim), vec![Bytes::from_static(CLAIM_TEXT)]).await?;
        self.propose(BackupChange::Claim { claim, replaces }).await
    }

    fn key_of_claim(&self, ClaimId(claim): ClaimId) -> String {
        ClaimKey { cluster: self.cluster_id(), claim }.to_string()
    }

    /// Finds a missing permission at the start, and not only when the first object expires.
    async fn try_each_right(&self) -> Result<(), ArchiveError> {
        let archive = self.archive()?;
        let folder = ClaimKey::folder(self.cluster_id());
        let key = format!("{folder}/test-of-node-{}", self.cluster.node());
        archive.put(&key, vec![Bytes::from_static(CLAIM_TEXT)]).await?;
        archive.get(&key, None).await?;
        archive.list(&folder, Some).await?;
        archive.delete(&[key]).await
    }
}

/// Returns whether a setting or a restored topic needs the bucket.
pub(crate) fn is_needed(image: &MetadataImage) -> bool {
    let mut settings = image.settings().iter().flat_map(|(_, values)| values);
    let is_configured = settings.any(|(name, value)| needs_bucket(name, value))
        || image.topics().any(|topic| topic.config.is_remote_storage_enabled);
    // After the claim, each partition knows whether its restored records have returned.
    let may_have_restored_records =
        image.backup().claim.is_none() && image.topics().any(|topic| topic.restored_from.is_some());
    is_configured || may_have_restored_records || image.backup().borrows_since.is_some()
}
