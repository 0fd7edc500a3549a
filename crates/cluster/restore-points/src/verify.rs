//! Downloads and checks the objects of a restore point, a few seconds' worth for each call.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use highwater_archive::{Archive, ArchiveError, Object, ObjectRecord, Step, total_bytes};
use highwater_controller::MetadataImage;
use highwater_node_runtime::error::BrokerError;
use highwater_types::{PartitionId, RestorePointId};
use tokio::time::Instant;

use super::choose_point::Source;
use super::{Backups, CONCURRENT_TRANSFERS, PointChoice, metadata_of};

/// After this time, a call begins no further download, so that it ends within the client's deadline.
const CALL_TIME: Duration = Duration::from_secs(2);
/// Keeps an answer small if a whole folder is gone.
const PROBLEMS_PER_CALL: usize = 1000;

/// How far the check of a restore point has come.
#[derive(Debug, Clone)]
pub struct Verified {
    /// The point that was chosen.
    pub point: RestorePointId,
    /// The name of the cluster that took the point.
    pub cluster_name: String,
    /// Number of all objects in the point.
    pub objects: usize,
    /// Size of all records in the point.
    pub bytes: u64,
    /// The next call skips this many objects.
    pub checked_objects: usize,
    /// Each missing or damaged object that this call has found, with its partition and offsets.
    pub problems: Vec<String>,
}

impl Backups {
    /// Checks the objects after the first `skipped` ones.
    ///
    /// # Errors
    /// Returns an error if the point itself cannot be read, or if the bucket fails.
    pub fn verify(&self, choice: PointChoice, skipped: usize) -> BoxFuture<'_, Result<Verified, BrokerError>> {
        Box::pin(async move {
            let id = self.choose_point(choice, Source::AnyCluster).await?;
            let archive = self.archive()?;
            let cluster_name = self.name_of(id.cluster).await?;
            // The first call checks the point in the bucket, and not a copy in memory.
            let point = if skipped == 0 {
                archive.clone().download_point(id).await?
            } else {
                archive.point(id).await?
            };
            let saved = metadata_of(&point)?;
            let until = Instant::now() + CALL_TIME;
            let objects: Vec<_> = point
                .partitions
                .iter()
                .flat_map(|entry| entry.objects().map(move |object| (entry.id, object)))
                .collect();
            let mut checked_objects = skipped.min(objects.len());
            let mut problems = Vec::new();
            let mut affected = BTreeSet::new();
            for some in objects[checked_objects..].chunks(CONCURRENT_TRANSFERS) {
                let downloads: Vec<_> = some.iter().map(|(_, object)| download(archive, id, object)).collect();
                for (outcome, (partition, object)) in join_all(downloads).await.into_iter().zip(some) {
                    match outcome {
                        Err(error) if error.lost_object().is_some() => {
                            problems.push(format!("{}: {error}", place_of(&saved, *partition, object)));
                            if id.cluster == archive.cluster() {
                                affected.insert(*partition);
                            }
                        }
                        outcome => drop(outcome?),
                    }
                }
                checked_objects += some.len();
                if Instant::now() >= until || problems.len() >= PROBLEMS_PER_CALL {
                    break;
                }
            }
            join_all(affected.into_iter().map(|partition| self.upload_again(partition))).await;
            let bytes = total_bytes(point.objects());
            Ok(Verified { point: id, cluster_name, objects: objects.len(), bytes, checked_objects, problems })
        })
    }

    /// The leader checks only an object's index before it deletes the local records, which may be the last good copy.
    async fn upload_again(&self, partition: PartitionId) {
        if !self.ask_partition(Step::StartOver, partition).await {
            tracing::warn!(%partition, "cannot replace a lost object; run `highwater backup create --full`");
        }
    }
}

/// What another cluster has lost says nothing about the health of this one.
async fn download(
    archive: &Archive,
    point: RestorePointId,
    object: &ObjectRecord,
) -> Result<Object, ArchiveError> {
    if point.cluster == archive.cluster() {
        archive.download(object).await
    } else {
        archive.examine(object).await
    }
}

fn place_of(saved: &MetadataImage, partition: PartitionId, object: &ObjectRecord) -> String {
    let name = saved.topic(partition.topic).map(|topic| format!("{}-{}", topic.name, partition.index));
    format!(
        "{}, offsets {} to {}",
        name.unwrap_or_default(),
        object.base_offset(),
        object.next_offset().plus(-1)
    )
}
