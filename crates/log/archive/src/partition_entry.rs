//! One partition's part in a restore point: its offsets, its objects and its state.
//!
//! ```text
//!   start          the manifest's end          end
//!     ├─── manifest ───────┼─────── tail ───────┤
//! ```

use bytes::Bytes;
use highwater_types::{Offset, PartitionId, Term};

use crate::{Bounds, FormatError, Manifest, ManifestVersion, ObjectRecord};

/// A partition, or a shard of groups, in a restore point. A shard has no offsets and no objects.
///
/// The leaders fill an entry in [step by step](crate::Step).
#[derive(Debug, Clone, PartialEq)]
pub struct PartitionEntry {
    /// The partition's id in the cluster that took the point.
    pub id: PartitionId,
    /// The log start, inclusive.
    pub start: Offset,
    /// The high watermark, exclusive.
    pub end: Offset,
    /// The term of the leader that filled the entry in. A restored partition continues above it.
    pub term: Term,
    /// The manifest, as the partition's log had it.
    pub manifest: Manifest,
    /// The records from the manifest's end to `end`, which did not fill an object yet.
    pub tail: Vec<ObjectRecord>,
    /// A snapshot of the state machine, without producers and without the manifest.
    pub state: Bytes,
    /// The partition did not answer, so this is the entry of an earlier point.
    pub is_stale: bool,
    /// The tail is from a draft in the bucket, and the leader has yet to compare it with its log. Never set in a point.
    pub is_unverified: bool,
}

impl PartitionEntry {
    /// Returns the entry of an empty partition.
    pub fn new(id: PartitionId) -> Self {
        Self {
            id,
            start: Offset::ZERO,
            end: Offset::ZERO,
            term: Term::ZERO,
            manifest: Manifest::default(),
            tail: Vec::new(),
            state: Bytes::new(),
            is_stale: false,
            is_unverified: false,
        }
    }

    /// Returns the objects, oldest first.
    pub fn objects(&self) -> impl Iterator<Item = &ObjectRecord> {
        self.manifest.objects.iter().chain(&self.tail)
    }

    /// Returns the objects that have records from the log start on.
    pub fn live_objects(&self) -> impl Iterator<Item = &ObjectRecord> {
        self.objects().filter(|object| object.next_offset() > self.start)
    }

    /// Takes over the tail of an earlier entry, with the bounds that say which manifest it continues.
    pub fn adopt_tail(&mut self, earlier: &Self) {
        self.manifest = Manifest { bounds: earlier.manifest.bounds, ..Manifest::default() };
        self.tail.clone_from(&earlier.tail);
        self.is_unverified = earlier.is_unverified;
    }

    /// Returns the manifest of the restored partition, all of whose records are cold.
    ///
    /// # Errors
    /// Returns an error if the objects overlap.
    pub fn restored_manifest(&self) -> Result<Manifest, FormatError> {
        let bounds = Bounds {
            is_open: self.start < self.end,
            first: self.start,
            start: self.start,
            local_start: self.end,
            end: self.end,
            restored_end: self.end,
            has_returned: false,
            ..self.manifest.bounds
        };
        let objects = self.live_objects().cloned().collect();
        let manifest = Manifest { version: ManifestVersion(1), bounds, objects };
        if manifest.is_valid() { Ok(manifest) } else { Err(FormatError::Part("list of objects")) }
    }
}
