//! Why a round of the copy fails.

use highwater_archive::ArchiveError;
use highwater_types::ClusterId;

#[derive(Debug, thiserror::Error)]
pub(crate) enum CopyError {
    #[error(transparent)]
    Bucket(#[from] ArchiveError),
    #[error(
        "{bucket}: {cause}; if this stays so, run `highwater backup verify` on the cluster, which uploads what its nodes \
         still have"
    )]
    LostAtSource { bucket: String, cause: ArchiveError },
    #[error(
        "no cluster has written a restore point to {bucket}: --from must be its storage.url, and not a copy; \
         `highwater cluster set backup.enable=true` turns its backup on"
    )]
    NoPoint { bucket: String },
    #[error("{bucket} is the storage.url of cluster {cluster} itself: --to must be another bucket or folder")]
    OwnBucket { bucket: String, cluster: ClusterId },
    #[error(
        "the folder of cluster {cluster} has two histories, so nothing more is copied from it: run \
         `highwater backup take-over` on the cluster that counts"
    )]
    Fork { cluster: ClusterId },
}
