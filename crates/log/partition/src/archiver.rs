//! The leader's work with the bucket. Each step first makes its objects durable, and then commits one change of the manifest
//! (B1). A step may be dropped at any time, and then leaves only garbage. Producers never wait for any of this.

mod capture;
mod check_recovered;
mod compact;
mod copy_borrowed;
mod hold;
mod merge_small;
mod return_records;
mod seed;
mod upload;

use std::sync::Arc;
use std::time::Duration;

use highwater_archive::{Manifest, ManifestChange, ObjectRecord, ObjectWriter, Owner, total_bytes};
use highwater_consensus::{Proposal, RaftGroup};
use highwater_types::limits::ADMIN_TIMEOUT_MS;
use highwater_types::{MetadataVersion, Offset, Term};
use tokio::time::timeout;

pub use self::capture::{Capture, CaptureOptions};
pub use self::seed::restored_seed;
use crate::cold_records::ArchiveState;
use crate::raft_replica::write_failed;
use crate::{Partition, PartitionCommand, PartitionError};

/// Far below the 5 GB that S3 takes in one request. Compaction has two objects in memory.
const OBJECT_BYTES_MAX: u64 = 64 << 20;
/// Keeps a copy or a merge short, because the partition's uploads and restore points wait for it.
const OBJECTS_PER_STEP_MAX: usize = 16;
/// Fewer small objects are not worth merging.
const MERGED_MIN: usize = 8;

/// A partition during one term of its leader. All methods return an error if that term ends, or if the bucket fails.
pub struct Archiver {
    partition: Partition,
    term: Term,
    options: ArchiverOptions,
}

/// What an [`Archiver`] needs to know of the cluster's metadata.
#[derive(Debug, Clone, Copy)]
pub struct ArchiverOptions {
    /// Goes into the keys of new objects (B4). It must have been read after the partition started.
    pub metadata_version: MetadataVersion,
    /// Whether the records belong in the bucket even without tiering.
    pub is_backed_up: bool,
}

/// What one step of an [`Archiver`] has done.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StepOutcome {
    /// The manifest has changed, and another step may be due at once.
    Advanced,
    /// Nothing was due.
    Idle,
}

impl Partition {
    /// Returns `None` unless this node serves the partition.
    pub fn archiver(&self, options: ArchiverOptions) -> Option<Archiver> {
        let term = self.inner.serving_status().ok()?.term;
        Some(Archiver { partition: self.clone(), term, options })
    }

    /// Like [`Archiver::uploaded_end`], also on a leader that does not serve yet. That may know of fewer uploads.
    pub fn uploaded_end(&self, options: ArchiverOptions) -> Option<Offset> {
        let term = self.status().term;
        Archiver { partition: self.clone(), term, options }.uploaded_end()
    }
}

impl Archiver {
    /// Returns the partition that this works on.
    pub fn partition(&self) -> &Partition {
        &self.partition
    }

    fn state(&self) -> &ArchiveState {
        &self.partition.inner.applied.archive
    }

    fn manifest(&self) -> Arc<Manifest> {
        self.state().manifest().unwrap_or_default()
    }

    fn needed_from(&self) -> Offset {
        self.state().needed_from(self.partition.log_start())
    }

    /// Retention deletes whole objects, so they are no larger than segments.
    fn object_bytes(&self) -> u64 {
        self.partition.config().segment_bytes.min(OBJECT_BYTES_MAX)
    }

    fn new_key(&self, owner: Owner) -> Result<String, PartitionError> {
        Ok(self.partition.archive()?.new_key(self.partition.id(), owner, self.options.metadata_version))
    }

    async fn put(&self, owner: Owner, writer: ObjectWriter) -> Result<Option<ObjectRecord>, PartitionError> {
        Ok(self.partition.archive()?.upload(self.new_key(owner)?, writer).await?)
    }

    /// Commits only in the term in which the records were read. With `durability=memory`, a later one may have others.
    async fn commit(&self, mut change: ManifestChange) -> Result<(), PartitionError> {
        change.bounds.start = self.partition.log_start();
        let proposal = Proposal::Control(PartitionCommand::ChangeManifest(change).encode());
        let applied = async {
            for handle in
                RaftGroup::propose_many(&self.partition.inner.replica, Some(self.term), vec![proposal]).await
            {
                let written = handle.await.map_err(|error| write_failed(&error))?;
                let is_refused = !written.response.is_empty();
                if is_refused {
                    return Err(PartitionError::Overtaken);
                }
            }
            Ok(())
        };
        timeout(Duration::from_millis(ADMIN_TIMEOUT_MS), applied)
            .await
            .unwrap_or(Err(PartitionError::DeadlinePassed))
    }
}

/// Each merge at least triples the size of its first object, so a byte is rewritten only a few times.
fn is_worth_merging(objects: &[ObjectRecord]) -> bool {
    objects.len() >= MERGED_MIN && 3 * objects[0].file.size <= total_bytes(objects)
}
