//! What a replica knows about its records in the bucket. Only the manifest is replicated.

use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, OnceLock};

use highwater_archive::{Archive, Manifest, ManifestChange};
use highwater_types::{Offset, Term};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::arrival_times::ArrivalTimes;

#[derive(Default)]
pub(crate) struct ArchiveState {
    pub(crate) archive: OnceLock<Arc<Archive>>,
    manifest: Mutex<Option<Arc<Manifest>>>,
    /// One more than the first cold offset, or 0. Each request to any topic needs this, so it takes no lock.
    cold_start: AtomicI64,
    pub(crate) hold: Mutex<Option<Hold>>,
    /// Where this leader last ended its uploads for a restore point.
    pub(crate) captured_end: OffsetInTerm,
    /// The end of the records that were uploaded before a stamp (B9).
    pub(crate) stamped_end: OffsetInTerm,
    /// The end of the expired records, if retention waits for their upload.
    pub(crate) expired_end: Mutex<Option<Offset>>,
    pub(crate) arrivals: Mutex<ArrivalTimes>,
    /// Held from reading the manifest to changing it, so that a leader's tasks do not outdate each other's uploads.
    pub(crate) turn: tokio::sync::Mutex<()>,
}

/// An offset that counts only in the term in which it was set, because another leader may have changed the bucket since.
#[derive(Default)]
pub(crate) struct OffsetInTerm {
    latest: Mutex<Option<(Term, Offset)>>,
}

/// What an unfinished restore point needs of this replica.
#[derive(Clone, Copy)]
pub(crate) struct Hold {
    /// The log start that the point has seen.
    pub(crate) start: Offset,
    pub(crate) cut: Option<Cut>,
    pub(crate) since: Instant,
    pub(crate) renewed_at: Instant,
}

/// Where a restore point ends.
#[derive(Clone, Copy)]
pub(crate) struct Cut {
    /// The manifest must not pass this offset, because a point lists only whole objects.
    pub(crate) end: Offset,
    /// Compaction must not pass this one. A record that the point lacks or aborts would remove one that it needs.
    pub(crate) stable_end: Offset,
    /// The leadership in which this holds. Another leader may have finished the point since.
    pub(crate) term: Term,
}

impl ArchiveState {
    pub(crate) fn cut(&self, term: Term) -> Option<Cut> {
        self.hold.lock().and_then(|hold| hold.cut).filter(|cut| cut.term == term)
    }

    /// Returns whether the record at `offset` comes from a restore point.
    pub(crate) fn is_restored(&self, offset: Offset) -> bool {
        self.manifest().is_some_and(|manifest| offset < manifest.bounds.restored_end)
    }

    pub(crate) fn manifest(&self) -> Option<Arc<Manifest>> {
        self.manifest.lock().clone()
    }

    pub(crate) fn cold_start(&self) -> Option<Offset> {
        let start = Offset(self.cold_start.load(Ordering::Acquire) - 1);
        (start >= Offset::ZERO).then_some(start)
    }

    /// Returns the log start, or the earlier one that a restore point still needs.
    pub(crate) fn needed_from(&self, log_start: Offset) -> Offset {
        self.hold.lock().map_or(log_start, |hold| hold.start.min(log_start))
    }

    /// Returns how far the objects are compacted, if tombstones have to wait for that.
    pub(crate) fn clean_below(&self) -> Option<Offset> {
        self.manifest().filter(|manifest| manifest.bounds.is_open).map(|manifest| manifest.bounds.clean_below)
    }

    /// Returns the offset below which the replica drops its records, or `None` if the change is refused.
    pub(crate) fn apply(&self, change: ManifestChange) -> Option<Offset> {
        let current = self.manifest().unwrap_or_default();
        let next = current.changed(change)?;
        assert!(
            next.bounds.local_start >= current.bounds.local_start || current.bounds.may_return(),
            "the replicas may have dropped the records below {}, so they stay cold (B2)",
            current.bounds.local_start
        );
        let local_start = if next.bounds.may_return() { Offset::ZERO } else { next.bounds.cold().end };
        self.update(|manifest| *manifest = Some(Arc::new(next)));
        Some(local_start)
    }

    pub(crate) fn raise_start(&self, log_start: Offset) {
        self.update(|manifest| {
            if let Some(Manifest { bounds, .. }) = manifest.as_mut().map(Arc::make_mut) {
                bounds.start = bounds.start.max(log_start);
            }
        });
    }

    pub(crate) fn note_recovery(&self, term: Term) {
        self.update(|manifest| {
            if let Some(Manifest { bounds, .. }) = manifest.as_mut().map(Arc::make_mut) {
                bounds.recovered_in = term;
                bounds.needs_check = !highwater_types::mutant!(SurvivorUnchecked);
            }
        });
    }

    pub(crate) fn restore(&self, restored: Option<Manifest>) {
        *self.hold.lock() = None;
        self.update(|manifest| *manifest = restored.map(Arc::new));
    }

    fn update(&self, change: impl FnOnce(&mut Option<Arc<Manifest>>)) {
        let mut manifest = self.manifest.lock();
        change(&mut manifest);
        let cold = manifest.as_ref().map(|manifest| manifest.bounds.cold()).filter(|cold| !cold.is_empty());
        self.cold_start.store(cold.map_or(0, |cold| cold.start.0 + 1), Ordering::Release);
    }
}

impl OffsetInTerm {
    /// Returns 0 unless the offset was set in `term`.
    pub(crate) fn get(&self, term: Term) -> Offset {
        match *self.latest.lock() {
            Some((set_in, offset)) if set_in == term => offset,
            _ => Offset::ZERO,
        }
    }

    pub(crate) fn set(&self, term: Term, offset: Offset) {
        *self.latest.lock() = Some((term, offset));
    }

    pub(crate) fn clear(&self) {
        *self.latest.lock() = None;
    }
}
