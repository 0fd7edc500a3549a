//! Downloads restored records for the replicas on this node, one object each in turn.

use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use highwater_partition::{Partition, PartitionError};
use highwater_types::dynamic_settings::DISK_NEARLY_FULL;
use highwater_types::wording::bytes;
use tokio::time::{Instant, sleep};

use super::{Backups, Work};

/// One download writes to the disk while the other waits for the bucket. Each has an object in memory.
const CONCURRENT_DOWNLOADS: usize = 2;
/// A crash discards the downloads since the last checkpoint, and an idle node takes none by itself.
const UNSAVED_TIME_MAX: Duration = Duration::from_secs(10);

impl Backups {
    pub(crate) async fn return_records(&self, every: Duration) {
        let mut unsaved_since: Option<Instant> = None;
        loop {
            if self.return_round().await {
                unsaved_since.get_or_insert_with(Instant::now);
            } else {
                sleep(every).await;
            }
            if unsaved_since.take_if(|since| since.elapsed() >= UNSAVED_TIME_MAX).is_some() {
                self.checkpoints.take().await;
            }
        }
    }

    /// Returns this node's replicas of the partitions whose return has not ended.
    pub(crate) fn returning(&self) -> Vec<Partition> {
        self.replicas.partitions().into_iter().filter(Partition::is_returning).collect()
    }

    /// Returns whether any replica has advanced.
    async fn return_round(&self) -> bool {
        let mut due = self.returning();
        due.retain(|partition| !partition.has_all_records() && partition.status().quarantined.is_none());
        let mut problem = self.keep_what_fits(&mut due).await;
        let steps: Vec<_> = due.iter().map(|partition| self.return_object(partition)).collect();
        let outcomes: Vec<_> = stream::iter(steps).buffered(CONCURRENT_DOWNLOADS).collect().await;
        for (partition, outcome) in due.iter().zip(&outcomes) {
            match outcome {
                Ok(()) | Err(PartitionError::Overtaken) => {}
                Err(error) => problem = Some(self.describe_failure(partition.id(), error)),
            }
        }
        self.note(Work::Return, problem);
        outcomes.contains(&Ok(()))
    }

    /// Leaves out the replicas that would make the disk nearly full, because half a partition would only take the producers'
    /// space. Returns the problem if there are any.
    async fn keep_what_fits(&self, due: &mut Vec<Partition>) -> Option<String> {
        if due.is_empty() {
            return None;
        }
        let mut disk = self.replicas.disk_use().await;
        let percent_max = self.cluster.settings().number_of_cluster(DISK_NEARLY_FULL);
        let mut waiting_bytes: u64 = 0;
        // Small partitions come first, so that as many as possible return completely.
        due.sort_by_cached_key(Partition::returning_bytes);
        due.retain(|partition| {
            let size = partition.returning_bytes();
            disk.used_bytes += size;
            let fits = !disk.is_full && !disk.reaches(percent_max);
            if !fits {
                waiting_bytes += size;
            }
            fits
        });
        (waiting_bytes > 0).then(|| {
            format!(
                "{} of restored records stay in the bucket, because the disk would reach disk.nearly.full.percent: \
                 add space, or set remote.storage.enable=true for large topics",
                bytes(waiting_bytes)
            )
        })
    }

    async fn return_object(&self, partition: &Partition) -> Result<(), PartitionError> {
        let throttle = self.replicas.host().catch_up();
        // Downloads share the rate limit of replicas that catch up, because both compete with producers for the disk.
        drop(throttle.turn().await);
        throttle.charge(partition.return_object().await?);
        Ok(())
    }
}
