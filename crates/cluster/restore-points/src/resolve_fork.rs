//! Lets an operator choose between the histories in one folder: for a restore, or for good (B9).

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use highwater_archive::{Archive, ArchiveError, Call, PointKind, PointRequest, total_bytes};
use highwater_controller::BackupRecords;
use highwater_node_runtime::error::BrokerError;
use highwater_types::{RestorePointId, Stamp, TimestampMs};
use tokio::time::{Instant, sleep};

use super::detect_fork::{Folder, delete_stamps, list_stamps};
use super::{Backups, PointChoice, RETRY_PAUSE, metadata_of};

/// Limits the points that are downloaded to find histories, and to describe them.
const BRANCHES_MAX: usize = 8;
/// Leaves time within the caller's deadline. A slower point supersedes the other history's when it is done.
const POINT_WAIT: Duration = Duration::from_secs(10);

impl Backups {
    /// Ends a fork in favor of this cluster. Deletes the points of the other histories, whose objects then become garbage.
    /// Does nothing without a fork. If the future is dropped, a further call goes on.
    ///
    /// # Errors
    /// Returns an error if the bucket fails, or the metadata has no leader.
    pub fn take_over(&self) -> BoxFuture<'_, Result<(), BrokerError>> {
        Box::pin(async move {
            self.require_bucket()?;
            if self.check_folder().await? == Folder::Own {
                return Ok(());
            }
            let archive = self.archive()?;
            let stamps = list_stamps(archive).await?.sorted;
            // A history that comes back must find that it is behind.
            self.record_stamp_after(stamps.last().copied().max(self.recorded_stamp())).await?;
            self.delete_other_points(archive).await?;
            delete_stamps(archive, &stamps).await?;
            // The report of the fork goes last, so that no sweep begins early and an interrupted call can be repeated.
            archive.delete(&[Stamp::key_of_fork(archive.cluster())]).await?;
            self.check_folder().await?;
            self.ask_all_to_check().await
        })
    }

    async fn delete_other_points(&self, archive: &Arc<Archive>) -> Result<(), BrokerError> {
        // With a later point of its own, no point of another history can pass for this one's next.
        let request = PointRequest { since: None, kind: PointKind::Incremental };
        let since: TimestampMs = self.call_metadata_leader(Call::WantPoint(request)).await?;
        let is_taken = || self.cluster.image().backup().newest.is_some_and(|newest| newest.at >= since);
        let deadline = Instant::now() + POINT_WAIT;
        while !is_taken() && Instant::now() < deadline {
            sleep(RETRY_PAUSE).await;
        }
        let points = archive.points(archive.cluster()).await?;
        self.cluster.refresh().await?;
        let records = Arc::clone(self.cluster.image().backup());
        let (past, ahead) =
            points.split_at(points.partition_point(|point| point.number < records.next_number()));
        delete_others_ahead(archive, ahead, &records).await?;
        Ok(delete_others_in_past(archive, past, &records).await?)
    }
}

/// Deletes the points beyond the newest recorded one, except a successor that this history may be about to record.
async fn delete_others_ahead(
    archive: &Arc<Archive>,
    ahead: &[RestorePointId],
    records: &BackupRecords,
) -> Result<(), ArchiveError> {
    let mut others = Vec::new();
    for point in ahead {
        if point.number > records.next_number() || predecessor(archive, *point).await? != records.newest {
            others.push(point.to_string());
        }
    }
    archive.delete(&others).await
}

/// Follows this history back from its newest point, and deletes the unpinned points that share a number with it.
async fn delete_others_in_past(
    archive: &Arc<Archive>,
    past: &[RestorePointId],
    records: &BackupRecords,
) -> Result<(), ArchiveError> {
    let Some(mut own) = records.newest else { return Ok(()) };
    for siblings in by_falling_number(past) {
        if let [only] = siblings {
            own = *only;
            continue;
        }
        if own.number > siblings[0].number {
            own = predecessor(archive, own).await?.unwrap_or(own);
        }
        if !siblings.contains(&own) {
            break;
        }
        let is_pinned = |point: &RestorePointId| records.pins.values().any(|pin| pin.source.point == *point);
        let others: Vec<_> = siblings
            .iter()
            .filter(|point| **point != own && !is_pinned(point))
            .map(ToString::to_string)
            .collect();
        archive.delete(&others).await?;
    }
    Ok(())
}

/// Refuses a choice that leaves the history open. `points` are the sorted ones of the cluster that took `chosen`.
pub(crate) async fn require_one_history(
    archive: &Arc<Archive>,
    points: &[RestorePointId],
    choice: &PointChoice,
    chosen: RestorePointId,
) -> Result<(), BrokerError> {
    let numbered: Vec<_> = points.iter().copied().filter(|point| Some(point.number) == choice.number).collect();
    let is_exact = numbered.len() == 1 || (choice.number.is_some() && choice.until == Some(chosen.at));
    if is_exact || inspect_folder(archive, points, chosen).await? == Folder::Own {
        return Ok(());
    }
    let mut message =
        "the folder has two histories or more, from copies of the cluster's disks; choose a point:".to_owned();
    let early: Vec<_> = points.iter().copied().filter(|point| choice.is_early_enough(*point)).collect();
    let offered = if numbered.is_empty() { last_of_branches(archive, &early).await? } else { numbered };
    for id in offered {
        let contents = describe(archive, id).await.unwrap_or_else(|error| error.message);
        message += &format!("\n  --point {} --at {}  ({}, {contents})", id.number, id.at, id.at.date());
    }
    Err(BrokerError::invalid_request(message))
}

/// Looks for a fork without the stamps, because only the metadata of the cluster that took `chosen` could judge them.
async fn inspect_folder(
    archive: &Arc<Archive>,
    points: &[RestorePointId],
    chosen: RestorePointId,
) -> Result<Folder, ArchiveError> {
    match archive.get(&Stamp::key_of_fork(chosen.cluster), None).await {
        Err(ArchiveError::Missing { .. }) => {}
        found => return found.map(|_| Folder::Forked),
    }
    // Builds without stamps reported no fork. Within one history, all attempts at a number have the same predecessor.
    let mut contested = by_falling_number(points);
    contested.retain(|siblings| siblings.len() > 1);
    contested.truncate(BRANCHES_MAX);
    for siblings in contested {
        if predecessors(archive, siblings).await?.len() > 1 {
            return Ok(Folder::Forked);
        }
    }
    Ok(Folder::Own)
}

/// Returns the points that have no successor, highest first. An attempt that was never recorded is one too.
async fn last_of_branches(
    archive: &Arc<Archive>,
    points: &[RestorePointId],
) -> Result<Vec<RestorePointId>, ArchiveError> {
    let mut last = Vec::new();
    let mut successors: &[RestorePointId] = &[];
    for siblings in by_falling_number(points) {
        if siblings.len() > successors.len() && last.len() < BRANCHES_MAX {
            let continued = predecessors(archive, successors).await?;
            last.extend(siblings.iter().copied().filter(|point| !continued.contains(point)));
        }
        successors = siblings;
    }
    Ok(last)
}

async fn describe(archive: &Arc<Archive>, id: RestorePointId) -> Result<String, BrokerError> {
    let point = Arc::clone(archive).download_point(id).await?;
    let topics = metadata_of(&point)?.topics().filter(|topic| !topic.name.is_internal()).count();
    let bytes = total_bytes(point.objects());
    Ok(format!("topics: {topics}, bytes: {bytes}"))
}

fn by_falling_number(points: &[RestorePointId]) -> Vec<&[RestorePointId]> {
    points.chunk_by(|one, next| one.number == next.number).rev().collect()
}

/// Returns each one once. A point that is lost must not prevent the restore of another.
async fn predecessors(
    archive: &Arc<Archive>,
    points: &[RestorePointId],
) -> Result<Vec<RestorePointId>, ArchiveError> {
    let mut all = Vec::new();
    for point in points {
        match predecessor(archive, *point).await {
            Err(error) if error.lost_object().is_some() => {}
            found => all.extend(found?),
        }
    }
    all.sort_unstable();
    all.dedup();
    Ok(all)
}

pub(crate) async fn predecessor(
    archive: &Arc<Archive>,
    point: RestorePointId,
) -> Result<Option<RestorePointId>, ArchiveError> {
    Ok(Arc::clone(archive).download_point(point).await?.previous)
}
