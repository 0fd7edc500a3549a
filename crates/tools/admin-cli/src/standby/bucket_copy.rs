//! Copies the newest point of each cluster in a bucket, and deletes what the copy no longer keeps.
//!
//! Invariant: each point in the copy has all its objects there. It is written after them, and deleted before them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use highwater_archive::{
    Archive, ArchiveError, Bucket, ClaimKey, FormatError, Object, ObjectKey, ObjectRecord, Pack, PackKey,
    RestorePoint,
};
use highwater_types::{ClusterId, RestorePointId, Stamp};
use tokio::time::Instant;

use super::{CopyError, kept_points};

/// Each transfer has one object of up to 64 MiB in memory.
const CONCURRENT_TRANSFERS: usize = 4;
/// A sweep lists the whole copy, and downloads all its points.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10 * 60);
/// For an [`Archive`] that only reads.
const NO_FOLDER: ClusterId = ClusterId(uuid::Uuid::nil());

/// The copy from one bucket to another. Only one may write to a bucket at a time.
pub(crate) struct BucketCopy {
    source: Arc<Archive>,
    target: Arc<dyn Bucket>,
    keep: Duration,
    /// The sizes in the copy by their keys, as of the last listing and the uploads since.
    present: Option<BTreeMap<String, u64>>,
    /// The last point of each cluster whose objects were compared with that listing.
    complete: BTreeMap<ClusterId, RestorePointId>,
    swept_at: Option<Instant>,
}

/// What one round has done.
#[derive(Debug, Default)]
pub(crate) struct Round {
    /// The newest point of each cluster. The copy has them now.
    pub(crate) points: Vec<RestorePointId>,
    /// Size of the uploads.
    pub(crate) copied_bytes: u64,
    /// Set if a sweep has deleted nothing, because this cluster uses the second bucket (S4).
    pub(crate) claimed_by: Option<ClusterId>,
}

impl BucketCopy {
    /// Sends no request. `keep` is how far back the copy's points reach.
    pub(crate) fn new(source: &Arc<dyn Bucket>, target: Arc<dyn Bucket>, keep: Duration) -> Self {
        Self {
            source: Archive::of_command(source, NO_FOLDER),
            target,
            keep,
            present: None,
            complete: BTreeMap::new(),
            swept_at: None,
        }
    }

    /// Brings the copy up to date. A round that fails or is dropped leaves its objects for the next one.
    ///
    /// # Errors
    /// Returns the first error, after it has tried all clusters.
    pub(crate) async fn round(&mut self) -> Result<Round, CopyError> {
        let (mut round, mut failure) = (Round::default(), None);
        for cluster in self.source.clusters().await? {
            if let Err(error) = self.copy_newest(cluster, &mut round).await {
                failure.get_or_insert(match error {
                    CopyError::Bucket(cause) if cause.lost_object().is_some() => {
                        CopyError::LostAtSource { bucket: self.source.address(), cause }
                    }
                    error => error,
                });
            }
        }
        failure.map_or(Ok(()), Err)?;
        if round.points.is_empty() {
            return Err(CopyError::NoPoint { bucket: self.source.address() });
        }
        if self.swept_at.is_none_or(|at| at.elapsed() >= SWEEP_INTERVAL) {
            self.swept_at = Some(Instant::now());
            round.claimed_by = self.sweep(&round.points).await?;
        }
        Ok(round)
    }

    /// Skips the folders without a claim. They are copies themselves, or are from `highwater kafka move`.
    async fn copy_newest(&mut self, cluster: ClusterId, round: &mut Round) -> Result<(), CopyError> {
        let claims = ClaimKey::folder(cluster);
        if self.source.list(&claims, |key| ClaimKey::parse(&key)).await?.is_empty() {
            return Ok(());
        }
        let points = self.source.points(cluster).await?;
        let Some(&newest) = points.iter().rfind(|point| point.is_restorable) else { return Ok(()) };
        // After the listing, because a fork is reported before the other history's first point.
        match self.source.get(&Stamp::key_of_fork(cluster), None).await {
            Err(ArchiveError::Missing { .. }) => {}
            found => return Err(found.map_or_else(CopyError::Bucket, |_| CopyError::Fork { cluster })),
        }
        let present = self.present().await?;
        if present
            .range(claims.clone()..)
            .take_while(|(key, _)| key.starts_with(&claims))
            .any(|(key, _)| ClaimKey::parse(key).is_some())
        {
            return Err(CopyError::OwnBucket { bucket: self.target.to_string(), cluster });
        }
        if self.complete.get(&cluster) != Some(&newest) {
            let point = self.source.examine_point(newest).await?;
            // A dying site loses partitions first, and a restore refuses a torn point (S2).
            if let Some(earlier) = point.last_consistent.filter(|earlier| points.contains(earlier))
                && !self.present().await?.contains_key(&earlier.to_string())
            {
                round.copied_bytes += self.copy_point(&*self.source.examine_point(earlier).await?).await?;
            }
            round.copied_bytes += self.copy_point(&point).await?;
            self.complete.insert(cluster, newest);
        }
        round.points.push(newest);
        Ok(())
    }

    async fn copy_point(&mut self, point: &RestorePoint) -> Result<u64, ArchiveError> {
        let (source, target) = (Arc::clone(&self.source), Arc::clone(&self.target));
        let present = self.present().await?;
        let is_whole =
            |object: &ObjectRecord| present.get(object.stored_key()).is_some_and(|size| object.fits_in(*size));
        let missing = point.objects().filter(|object| !is_whole(object));
        let missing: BTreeMap<_, _> = missing.map(|object| (object.stored_key(), object)).collect();
        let copy =
            async |(key, object)| Ok::<_, ArchiveError>((key, copy_object(&source, &target, object).await?));
        let (mut transfers, mut bytes) =
            (stream::iter(missing).map(copy).buffer_unordered(CONCURRENT_TRANSFERS), 0);
        while let Some(copied) = transfers.next().await {
            let (key, size): (&str, u64) = copied?;
            present.insert(key.to_owned(), size);
            bytes += size;
        }
        // Its own bytes, because it may have fields that this build does not know.
        let key = point.id.to_string();
        let encoded = source.get(&key, None).await?;
        RestorePoint::decode_object(encoded.clone()).map_err(|reason| damaged(&key, reason))?;
        let size = encoded.len() as u64;
        if present.get(&key) != Some(&size) {
            Archive::of_command(&target, point.id.cluster).put(&key, vec![encoded]).await?;
            present.insert(key, size);
            bytes += size;
        }
        Ok(bytes)
    }

    /// Deletes only in the folders of these points. Returns the cluster whose claim prevents that.
    async fn sweep(&mut self, newest: &[RestorePointId]) -> Result<Option<ClusterId>, ArchiveError> {
        let (target, keep) = (Arc::clone(&self.target), self.keep);
        self.present = None;
        self.complete.clear();
        let present = self.present().await?;
        if let Some(ClaimKey { cluster, .. }) = present.keys().find_map(|key| ClaimKey::parse(key)) {
            return Ok(Some(cluster));
        }
        let reader = Archive::of_command(&target, NO_FOLDER);
        for cluster in newest.iter().map(|point| point.cluster) {
            let points = reader.points(cluster).await?;
            let Some(&last) = points.last() else { continue };
            let expired =
                kept_points::expired(&points, reader.examine_point(last).await?.last_consistent, keep);
            delete(&target, cluster, expired.iter().map(ToString::to_string).collect(), present).await?;
        }
        let mut garbage: BTreeSet<_> = present.keys().filter(|key| owner_of(key).is_some()).cloned().collect();
        // The points of all folders count, because a restored cluster borrows from its source.
        for id in present.keys().filter_map(|key| RestorePointId::parse(key)) {
            for object in reader.examine_point(id).await?.objects() {
                garbage.remove(object.stored_key());
            }
        }
        for cluster in newest.iter().map(|point| point.cluster) {
            let keys = garbage.iter().filter(|key| owner_of(key) == Some(cluster)).cloned().collect();
            delete(&target, cluster, keys, present).await?;
        }
        Ok(None)
    }

    async fn present(&mut self) -> Result<&mut BTreeMap<String, u64>, ArchiveError> {
        if self.present.is_none() {
            let (target, mut keys) = (Archive::of_command(&self.target, NO_FOLDER), BTreeMap::new());
            for cluster in target.clusters().await? {
                keys.extend(target.list_sizes(&cluster.to_string(), |key, size| Some((key, size))).await?);
            }
            self.present = Some(keys);
        }
        Ok(self.present.get_or_insert_default())
    }
}

/// Checks every byte, so that damage shows while the first site can still mend it. Returns the size.
async fn copy_object(
    source: &Archive,
    target: &Arc<dyn Bucket>,
    object: &ObjectRecord,
) -> Result<u64, ArchiveError> {
    let key = object.stored_key();
    let folder = owner_of(key).ok_or_else(|| damaged(key, FormatError::Part("name")))?;
    let bytes = source.get(key, None).await?;
    let checked = match PackKey::parse(key) {
        Some(_) => Pack::decode(bytes.clone()).map(drop),
        None => Object::decode(bytes.clone()).and_then(|found| {
            (found.file.index_crc == object.file.index_crc).then_some(()).ok_or(FormatError::Part("index"))
        }),
    };
    checked.map_err(|reason| damaged(key, reason))?;
    let size = bytes.len() as u64;
    Archive::of_command(target, folder).put(key, vec![bytes]).await.map(|()| size)
}

/// A deletion that has failed may still take effect, so its keys count as absent at once.
async fn delete(
    target: &Arc<dyn Bucket>,
    folder: ClusterId,
    keys: Vec<String>,
    present: &mut BTreeMap<String, u64>,
) -> Result<(), ArchiveError> {
    for key in &keys {
        present.remove(key);
    }
    Archive::of_command(target, folder).delete(&keys).await
}

fn owner_of(key: &str) -> Option<ClusterId> {
    ObjectKey::parse(key).map(|key| key.cluster).or_else(|| PackKey::parse(key).map(|key| key.cluster))
}

fn damaged(key: &str, reason: FormatError) -> ArchiveError {
    ArchiveError::Damaged { key: key.to_owned(), reason }
}
