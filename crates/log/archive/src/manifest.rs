//! The objects of one partition, as its Raft log has decided (B1). No clock and no I/O.
//!
//! ```text
//!   first   start        local_start        end        high watermark
//!     ├───────┼── cold ───────┼── both ──────┼── local ─────┤
//! ```
//!
//! Invariants:
//! - Objects are in order and do not overlap. They have all records from `first` to `end` that compaction has not removed.
//! - If there are cold records, the manifest is open, and `first ≤ start < local_start ≤ end` (B2).
//! - `start` and `local_start` only grow, except once: when restored records have returned to the nodes.
//! - No object has records on both sides of `local_start`.

use std::ops::Range;

use highwater_types::{Offset, Term};

use crate::ObjectRecord;

/// Lists the objects of a partition.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Manifest {
    /// Each accepted change raises it by one.
    pub version: ManifestVersion,
    /// Which offsets the objects cover.
    pub bounds: Bounds,
    /// The objects, oldest first.
    pub objects: Vec<ObjectRecord>,
}

/// Number of changes that a manifest has accepted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ManifestVersion(pub u64);

/// Counts how often a manifest's `end` has gone back. A tail or a pass of compaction is valid only in its generation.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Generation(pub u64);

/// The offsets of a manifest.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Bounds {
    /// Whether uploads may be under way. Tombstones then wait for the compaction of the objects (B7).
    pub is_open: bool,
    /// Rises when the manifest drops objects so that their records are uploaded again.
    pub generation: Generation,
    /// The objects are complete from this offset on, inclusive.
    pub first: Offset,
    /// The partition's log start, inclusive.
    pub start: Offset,
    /// The nodes need not have the records below this offset.
    pub local_start: Offset,
    /// The next offset to upload.
    pub end: Offset,
    /// No record below this offset has an older one with the same key in an object.
    pub clean_below: Offset,
    /// No eraser below this offset has an older record with its key in an object.
    pub keys_removed_below: Offset,
    /// The records below this offset are from a restore point.
    pub restored_end: Offset,
    /// Whether all replicas have got the restored records. If tiering makes them cold again, they stay cold.
    pub has_returned: bool,
    /// The term in which the partition last continued from a survivor, or 0. The lost replicas may have got further.
    pub recovered_in: Term,
    /// Whether the objects have yet to be compared with the bucket, in which the lost replicas may have replaced some (B10).
    pub needs_check: bool,
}

/// A command in a partition's log.
#[derive(Debug, Clone, PartialEq)]
pub struct ManifestChange {
    /// The version that the change creates. A repeated or late change therefore has no effect.
    pub version: ManifestVersion,
    /// The manifest drops the objects outside these bounds.
    pub bounds: Bounds,
    /// The base offsets of further objects to drop.
    pub removed: Vec<Offset>,
    /// These objects must already be durable in the bucket (B1).
    pub added: Vec<ObjectRecord>,
}

impl Manifest {
    /// Returns a change that follows this version and alters nothing yet.
    pub fn next_change(&self) -> ManifestChange {
        ManifestChange {
            version: self.version.next(),
            bounds: self.bounds,
            removed: Vec::new(),
            added: Vec::new(),
        }
    }

    /// Returns the next version, or `None` if the change is outdated or would break an invariant.
    pub fn changed(&self, change: ManifestChange) -> Option<Self> {
        let ManifestChange { version, mut bounds, removed, added } = change;
        if version != self.version.next() {
            return None;
        }
        let ends_return = self.bounds.may_return() && bounds.has_returned;
        if bounds.local_start < self.bounds.local_start && !ends_return {
            return None;
        }
        // The change was proposed before the recovery, or by a leader that does not know of it.
        if bounds.recovered_in != self.bounds.recovered_in {
            (bounds.recovered_in, bounds.needs_check) = (self.bounds.recovered_in, self.bounds.needs_check);
        }
        // Retention may have raised the log start since the leader proposed the change.
        bounds.start = bounds.start.max(self.bounds.start);
        let stays = |object: &&ObjectRecord| {
            object.next_offset() > bounds.first
                && object.base_offset() < bounds.end
                && !removed.contains(&object.base_offset())
        };
        let mut objects: Vec<_> = self.objects.iter().filter(stays).cloned().chain(added).collect();
        objects.sort_by_key(ObjectRecord::base_offset);
        let next = Self { version, bounds, objects };
        next.is_valid().then_some(next)
    }

    /// Returns the objects that end after `offset`.
    pub fn objects_from(&self, offset: Offset) -> &[ObjectRecord] {
        &self.objects[self.objects.partition_point(|object| object.next_offset() <= offset)..]
    }

    /// Returns the objects that overlap a range.
    pub fn objects_in(&self, offsets: Range<Offset>) -> &[ObjectRecord] {
        if offsets.is_empty() {
            return &[];
        }
        let rest = self.objects_from(offsets.start);
        &rest[..rest.partition_point(|object| object.base_offset() < offsets.end)]
    }

    /// Returns whether compaction has found a tombstone that may be within `offsets`.
    pub fn has_tombstones(&self, offsets: &Range<Offset>) -> bool {
        self.objects.iter().any(|object| object.file.has_tombstones(offsets))
    }

    /// Checks the invariants. They cannot be asserted, because manifests come from logs and buckets.
    pub(crate) fn is_valid(&self) -> bool {
        let Bounds { is_open, first, start, local_start, end, .. } = self.bounds;
        let edges = self.objects.iter().flat_map(|object| [object.base_offset(), object.next_offset()]);
        let is_in_order = edges.chain([end]).is_sorted();
        let first_local = self.objects_from(local_start).first();
        let straddles_local_start = first_local.is_some_and(|object| object.base_offset() < local_start);
        let covers_cold_records =
            self.bounds.cold().is_empty() || (is_open && first <= start && local_start <= end);
        is_in_order && !straddles_local_start && covers_cold_records
    }
}

impl ManifestVersion {
    /// Returns the version that the next change creates.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

impl Generation {
    /// Returns the generation after `end` has gone back once more.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

impl Bounds {
    /// Returns the offsets that only the bucket has.
    pub fn cold(&self) -> Range<Offset> {
        self.start..self.local_start
    }

    /// Returns whether records are cold only because of a restore. No entry in the log then tells a replica to drop them.
    pub fn may_return(&self) -> bool {
        !self.has_returned && self.local_start == self.restored_end && !self.cold().is_empty()
    }
}
