//! Lets old restore points expire, and deletes the objects that nothing needs. No other code deletes records in the bucket.
//!
//! The clock only chooses the oldest point to retain. The metadata records that choice before anything is deleted (B4).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_archive::{ObjectKey, PartitionEntry, RestorePoint, Roots};
use highwater_controller::{BackupChange, MetadataImage, PartitionPhase, Pin};
use highwater_node_runtime::error::BrokerError;
use highwater_types::dynamic_settings::BACKUP_RETENTION;
use highwater_types::{Gather as _, RestorePointId, TopicId, mutant};
use tokio::time::sleep;

use super::detect_fork::Folder;
use super::find_garbage::GarbageSearch;
use super::resolve_fork::predecessor;
use super::{Backups, Work, metadata_of};

impl Backups {
    pub(crate) async fn sweep(&self, every: Duration) {
        let Ok(archive) = self.archive() else { return };
        let folder = archive.cluster().to_string();
        let mut search = GarbageSearch::new(archive, &folder);
        let mut swept = None;
        self.announce_start(every).await;
        loop {
            let newest = self.cluster.image().backup().newest;
            if !self.leads_metadata() || self.knows_of_fork() {
                search.points.clear();
                self.note(Work::Sweep, None);
            } else if let Some(point) = newest
                && newest != swept
            {
                let failure = self.sweep_once(point, &mut search).await.err();
                match failure {
                    None => swept = newest,
                    // A failed sweep may have left a gap in the known points, so the next one lists them again.
                    Some(_) => search.points.clear(),
                }
                self.note(Work::Sweep, failure.map(|error| format!("old objects are not deleted: {error}")));
            }
            sleep(every).await;
        }
    }

    /// This node may have started from a copy. An original that was idle since then has no stamp that shows it, so it gets
    /// time to see ours, and to report the fork (B9).
    async fn announce_start(&self, every: Duration) {
        while !(self.leads_metadata()
            && self.check_claim().await.is_ok()
            && self.stamp().await.is_ok()
            && self.ask_all_to_check().await.is_ok())
        {
            sleep(every).await;
        }
        sleep(2 * every).await;
    }

    async fn sweep_once(
        &self,
        newest: RestorePointId,
        search: &mut GarbageSearch<'_>,
    ) -> Result<(), BrokerError> {
        let archive = self.archive()?;
        if self.update_points(newest, &mut search.points).await? == Folder::Forked {
            return self.report_fork().await;
        }
        let retention = || self.cluster.settings().duration_of_cluster(BACKUP_RETENTION);
        let retention_before = retention();
        let oldest = self.oldest_to_retain(newest, &search.points).await?;
        // The downloads can take long, and the retention may have been raised meanwhile.
        let Some(point) = oldest.filter(|_| retention() <= retention_before) else { return Ok(()) };
        let oldest = point.id;
        let saved = metadata_of(&point)?;
        let mut needless = self.cluster.image().backup().pins.clone();
        needless.retain(|topic, pin| needs_no_pin(&point, &saved, *topic, pin));
        self.propose(BackupChange::Expire { oldest, unpinned: needless.into_keys().collect() }).await?;
        // The pins must be from the same version as the oldest point.
        let records = Arc::clone(self.cluster.image().backup());
        if records.oldest != Some(oldest) {
            return Ok(());
        }
        let point = if mutant!(SweptByNewestPoint) { archive.point(newest).await? } else { point };
        // A deleted topic keeps its objects for as long as the oldest point has its tombstone (B4).
        let topics =
            saved.topics().map(|topic| topic.id).chain(saved.deleted_topics().map(|deleted| deleted.topic));
        let mut roots = Roots::new(oldest, &point, saved.version(), topics.gather());
        if !mutant!(SurvivorUnchecked) {
            roots.spare_recovered(&*archive.point(newest).await?);
        }
        // A restored topic reads the objects of its pinned point until it has copied them (B5).
        for Pin { source, .. } in records.pins.values() {
            roots.pin(&*archive.point(source.point).await?);
        }
        let garbage = search.advance(&roots, &point).await?;
        assert!(
            !point.objects().any(|object| garbage.contains(object.stored_key())),
            "the sweep would delete an object of {oldest} (B4)"
        );
        // The folder is checked after the search, because another history stamps before it uploads.
        if garbage.is_empty() || self.check_folder().await? == Folder::Forked {
            return Ok(());
        }
        // Another cluster sees only the bucket, and must not find a point whose objects are gone.
        let (points, objects): (Vec<_>, Vec<_>) =
            garbage.into_iter().partition(|key| RestorePointId::parse(key).is_some());
        archive.delete(&points).await?;
        Ok(archive.delete(&objects).await?)
    }

    /// Adds the points since the last sweep. Lists them only if none is known, or the cluster has no stamps yet.
    async fn update_points(
        &self,
        newest: RestorePointId,
        points: &mut BTreeSet<RestorePointId>,
    ) -> Result<Folder, BrokerError> {
        let archive = self.archive()?;
        if !points.is_empty() {
            let mut point = newest;
            while points.insert(point) {
                point = predecessor(archive, point).await?.unwrap_or(point);
            }
            return Ok(Folder::Own);
        }
        *points = archive.points(newest.cluster).await?.into_iter().gather();
        // Only its points show a history whose build has no stamps.
        let highest = points.last().map(|last| last.number);
        self.cluster.refresh().await?;
        let next = self.cluster.image().backup().next_number();
        Ok(if highest > Some(next) { Folder::Forked } else { Folder::Own })
    }

    /// Returns the predecessor of the first point within the retention, or the last consistent point if that is older and
    /// backup is on. Only a predecessor is certain to have been recorded.
    async fn oldest_to_retain(
        &self,
        newest: RestorePointId,
        points: &BTreeSet<RestorePointId>,
    ) -> Result<Option<Arc<RestorePoint>>, BrokerError> {
        let archive = self.archive()?;
        let image = self.cluster.image();
        // The retention counts from the newest point, so that nothing expires while backups fail.
        // A point that a wrong clock has dated must not expire all earlier ones (R24).
        let Some(now) = self.clock.trusted() else { return Ok(None) };
        let since = newest.at.min(now).before(image.settings().duration_of_cluster(BACKUP_RETENTION));
        let is_kept = |point: &RestorePointId| {
            point.is_restorable
                && point.at >= since
                && point.number < newest.number
                && image.backup().retains(*point)
        };
        let first = points.iter().copied().find(is_kept).unwrap_or(newest);
        let by_age = predecessor(archive, first).await?.filter(|oldest| points.contains(oldest));
        let last_consistent = Arc::clone(archive).download_point(newest).await?.last_consistent;
        let Some(mut oldest) = by_age else { return Ok(None) };
        // The last consistent point outlives the retention, because a later one may have torn transactions.
        if let Some(consistent) = last_consistent
            && newest.is_restorable
            && consistent.number < oldest.number
            && points.contains(&consistent)
            && image.backup().retains(consistent)
        {
            oldest = consistent;
        }
        Ok(Some(Arc::clone(archive).download_point(oldest).await?))
    }
}

/// Returns whether, as of a point, a restored topic has only objects of its own or is gone for good (B5).
fn needs_no_pin(point: &RestorePoint, saved: &MetadataImage, topic: TopicId, pin: &Pin) -> bool {
    let Some(record) = saved.topic(topic) else {
        return saved.deleted_topic(topic).is_none() && pin.since <= saved.version();
    };
    let is_own = |entry: &PartitionEntry| {
        let prefix = ObjectKey::prefix(point.id.cluster, entry.id);
        entry.manifest.objects.iter().all(|object| object.key.starts_with(&prefix))
    };
    let entries = point.entries_of(topic);
    entries.len() == record.partitions.len()
        && entries.iter().all(is_own)
        && record.partitions.iter().all(|partition| partition.phase == PartitionPhase::Ready)
}
