//! Watches what a standby could restore. A standby is an empty cluster with `storage.restore_url`.

use std::sync::Arc;
use std::time::Duration;

use highwater_archive::{Archive, Stock};
use highwater_controller::SettingsRecords;
use highwater_types::RestorePointId;
use highwater_types::dynamic_settings::BACKUP_INTERVAL;
use tokio::time::{Instant, sleep};

use super::complete_points::newest_complete;
use super::{Backups, Work, metadata_of};
use crate::error::BrokerError;

const PAUSE_MIN: Duration = Duration::from_secs(5);
/// A large bucket takes long to list, so the pause grows with it.
const PAUSE_PER_LISTING_TIME: u32 = 5;

/// What a standby would restore.
#[derive(Debug, Clone, Copy)]
pub struct Standby {
    /// The time between two points of its source, or the default while there is none.
    pub interval: Duration,
    /// The newest point that is consistent and complete.
    pub newest: Option<RestorePointId>,
}

impl Default for Standby {
    fn default() -> Self {
        Self { interval: SettingsRecords::default().duration_of_cluster(BACKUP_INTERVAL), newest: None }
    }
}

impl Backups {
    /// Returns `None` unless the cluster is a standby.
    pub(super) fn standby(&self) -> Option<Standby> {
        let image = self.cluster.image();
        let is_empty =
            || image.backup().restored_from.is_none() && image.topics().all(|topic| topic.name.is_internal());
        (self.archive().ok()?.has_restore_bucket() && is_empty()).then(|| *self.standby.lock())
    }

    pub(super) async fn watch_standby(&self) {
        let Some(archive) = self.archive().ok().filter(|archive| archive.has_restore_bucket()) else { return };
        loop {
            let began = Instant::now();
            let found = if self.standby().is_some() { find(archive).await } else { Ok(Standby::default()) };
            // The last point stays while the bucket fails, so its age goes on rising.
            self.note(
                Work::Standby,
                found.map(|found| *self.standby.lock() = found).err().map(|error| error.message),
            );
            sleep(PAUSE_MIN.max(began.elapsed() * PAUSE_PER_LISTING_TIME)).await;
        }
    }
}

/// The source is the cluster with the newest point, because the folders of its predecessors may still be there.
async fn find(archive: &Arc<Archive>) -> Result<Standby, BrokerError> {
    let mut points: Vec<RestorePointId> = Vec::new();
    for cluster in archive.clusters().await? {
        let others = if cluster == archive.cluster() { Vec::new() } else { archive.points(cluster).await? };
        if others.last().map(|point| point.at) > points.last().map(|point| point.at) {
            points = others;
        }
    }
    let Some(point) = newest_complete(archive, &mut Stock::new(archive), &points, None).await? else {
        return Ok(Standby::default());
    };
    Ok(Standby {
        interval: metadata_of(&point)?.settings().duration_of_cluster(BACKUP_INTERVAL),
        newest: Some(point.id),
    })
}
