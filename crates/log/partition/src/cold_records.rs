//! Serves the records that only the bucket has. Only a serving leader does so, because another replica's manifest may list
//! objects that have been deleted since.

mod state;

use std::ops::Range;
use std::sync::Arc;

use highwater_archive::{Archive, ArchiveError, Manifest, ObjectRecord, Read};
use highwater_storage::segment::SegmentInfo;
use highwater_types::{Offset, Term, TimestampMs};

pub(crate) use self::state::{ArchiveState, Cut, Hold};
use crate::replica::Replica;
use crate::{OffsetQuery, Partition, PartitionError};

type Found = Result<Option<(Offset, TimestampMs)>, PartitionError>;

impl<R: Replica> Partition<R> {
    /// Gives the partition the node's bucket.
    pub fn use_archive(&self, archive: Arc<Archive>) {
        self.inner.applied.archive.archive.get_or_init(|| archive);
    }

    /// Returns the manifest that this replica has applied, if the partition has ever had one.
    pub fn manifest(&self) -> Option<Arc<Manifest>> {
        self.inner.applied.archive.manifest()
    }

    /// Returns whether only the bucket has the record at `offset`.
    pub fn is_cold(&self, offset: Offset) -> bool {
        self.manifest_with(offset).is_some()
    }

    /// Estimates the size of the records in a range, including cold ones.
    pub fn bytes_in(&self, offsets: Range<Offset>) -> u64 {
        self.files().iter().map(|file| file.bytes_in(offsets.clone())).sum()
    }

    /// Returns the first offset that this replica has on its disk.
    pub(crate) fn local_start(&self) -> Offset {
        self.inner.replica.watermarks().log_start()
    }

    /// Like [`Partition::local_start`], but without restored records that other replicas may still lack.
    pub(crate) fn replicated_start(&self) -> Offset {
        let cold_end = self.manifest().map_or(Offset::ZERO, |manifest| manifest.bounds.cold().end);
        self.local_start().max(cold_end)
    }

    /// Returns the manifest if `offset` is cold. A replica that has all restored records does not wait for the others.
    pub(crate) fn manifest_with(&self, offset: Offset) -> Option<Arc<Manifest>> {
        self.inner.applied.archive.cold_start()?;
        let manifest = self.manifest().filter(|manifest| manifest.bounds.cold().contains(&offset))?;
        let is_local = manifest.bounds.may_return() && self.local_start() <= manifest.bounds.cold().start;
        (!is_local).then_some(manifest)
    }

    /// The read is empty if compaction has removed all cold records from there on.
    pub(crate) fn read_cold(&self, manifest: &Manifest, from: Offset, bytes_max: usize) -> Read {
        let objects = manifest.objects_in(from..manifest.bounds.cold().end);
        self.archive().map_or_else(Read::from, |archive| archive.try_read(objects, from, bytes_max))
    }

    /// Describes the cold objects and then the local files, without counting any record twice.
    pub(crate) fn files(&self) -> Vec<SegmentInfo> {
        let local = self.inner.replica.segments();
        let Some(manifest) = self.manifest_with(self.log_start()) else { return local };
        let cold = manifest.bounds.cold();
        let objects =
            manifest.objects_in(cold.clone()).iter().map(|object| object.file.info().within(cold.clone()));
        let local = local.into_iter().filter(|file| file.next > cold.end);
        objects.chain(local.map(|file| file.within(cold.end..file.next))).collect()
    }

    /// Like [`Replica::term_at`], for a cold offset.
    pub(crate) fn cold_term_at(&self, offset: Offset) -> Option<Term> {
        let manifest = self.manifest_with(offset)?;
        let object = manifest.objects_in(Offset::ZERO..offset.next()).last().or(manifest.objects.first())?;
        object.term_at(offset).or_else(|| object.terms().next().map(|(term, _)| term))
    }

    /// Like [`Replica::end_offset_for_term`], for a term without local records.
    pub(crate) fn cold_end_of_term(&self, term: Term) -> Option<(Term, Offset)> {
        let manifest = self.manifest_with(self.log_start())?;
        let terms = || manifest.objects.iter().flat_map(ObjectRecord::terms);
        let found = terms().rfind(|(earlier, _)| *earlier <= term).map_or(term, |(earlier, _)| earlier);
        let end =
            terms().find(|(later, _)| *later > term).map_or(manifest.bounds.local_start, |(_, first)| first);
        Some((found, end))
    }

    pub(crate) fn archive(&self) -> Result<&Arc<Archive>, ArchiveError> {
        self.inner.applied.archive.archive.get().ok_or(ArchiveError::NoBucket)
    }
}

impl Partition {
    /// Like [`Partition::list_offset`], but also searches the bucket, and does not block. Cancel-safe.
    ///
    /// # Errors
    /// Also returns an error if an object that may have the record cannot be read.
    pub async fn find_offset(&self, query: OffsetQuery) -> Found {
        if !matches!(query, OffsetQuery::AtTime(_) | OffsetQuery::MaxTimestamp) {
            return self.list_offset(query);
        }
        // The disk comes first. Records that leave it meanwhile are then in the manifest.
        let partition = self.clone();
        let local = self.log().reading(move || partition.list_offset(query)).await?;
        let Some(manifest) = self.manifest_with(self.log_start()) else { return Ok(local) };
        self.inner.serving_status()?;
        let archive = self.archive()?;
        let cold = manifest.bounds.cold();
        let objects = manifest.objects_in(cold.clone());
        match query {
            OffsetQuery::AtTime(time) => {
                Ok(archive.offset_for_time(objects, time, cold.start).await?.or(local))
            }
            _ => find_latest(archive, objects, cold.start, local).await,
        }
    }
}

/// Returns the first record with the latest timestamp, among the objects from `start` on and the `local` candidate.
///
/// This is a binary search over time. Its first guess is right unless the latest timestamp belongs to a deleted record.
async fn find_latest(
    archive: &Archive,
    objects: &[ObjectRecord],
    start: Offset,
    local: Option<(Offset, TimestampMs)>,
) -> Found {
    let Some(TimestampMs(mut high)) = objects.iter().map(ObjectRecord::max_timestamp).max() else {
        return Ok(local);
    };
    let TimestampMs(mut low) = local.map_or(TimestampMs::NONE, |(_, time)| time);
    let mut latest = local;
    let mut guess = high;
    while low <= high {
        let found = archive.offset_for_time(objects, TimestampMs(guess), start).await?;
        match found {
            Some((_, TimestampMs(time))) if time >= high => return Ok(found),
            Some((_, TimestampMs(time))) => {
                latest = found;
                low = time + 1;
            }
            None => high = guess - 1,
        }
        guess = low.midpoint(high);
    }
    Ok(latest)
}
