//! Watches what a standby could restore. A standby is an empty cluster with `storage.restore_url`.

use std::time::Duration;

use highwater_archive::{Archive, Stock};
use highwater_controller::SettingsRecords;
use highwater_node_runtime::error::BrokerError;
use highwater_types::RestorePointId;
use highwater_types::dynamic_settings::BACKUP_INTERVAL;
use tokio::time::{Instant, sleep};

use super::check_bucket::is_needed;
use super::{Backups, Work, metadata_of};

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
    pub(crate) fn standby(&self) -> Option<Standby> {
        let image = self.cluster.image();
        let is_empty =
            || image.backup().restored_from.is_none() && image.topics().all(|topic| topic.name.is_internal());
        (self.archive().ok()?.has_restore_bucket() && is_empty()).then(|| *self.standby.lock())
    }

    /// Returns a topic that spoils a standby. Its age and its alert would otherwise vanish without a word.
    ///
    /// Such a cluster names one bucket twice, and has never used it for itself.
    fn stray_topic(&self, archive: &Archive) -> Option<String> {
        let image = self.cluster.image();
        let is_standby = archive.address() == archive.restore_address()
            && image.backup().restored_from.is_none()
            && image.backup().claim.is_none()
            && !is_needed(&image);
        let stray = image.topics().find(|topic| is_standby && !topic.name.is_internal());
        stray.map(|topic| topic.name.to_string())
    }

    pub(crate) async fn watch_standby(&self) {
        let Some(archive) = self.archive().ok().filter(|archive| archive.has_restore_bucket()) else { return };
        loop {
            let began = Instant::now();
            let stray_topic = self.stray_topic(archive);
            let found = if self.standby().is_some() || stray_topic.is_some() {
                find(archive).await
            } else {
                Ok(Standby::default())
            };
            let problem = match found {
                Ok(found) => {
                    *self.standby.lock() = found;
                    stray_topic.filter(|_| found.newest.is_some()).map(|topic| {
                        format!(
                            "this standby cannot restore its source, because it has the topic {topic}: delete that, or remove \
                             storage.restore_url if it is no standby"
                        )
                    })
                }
                // The last point stays while the bucket fails, so its age goes on rising.
                Err(error) => stray_topic.is_none().then_some(error.message),
            };
            self.note(Work::Standby, problem);
            sleep(PAUSE_MIN.max(began.elapsed() * PAUSE_PER_LISTING_TIME)).await;
        }
    }
}

/// The source is the cluster with the newest point, because the folders of its predecessors may still be there.
async fn find(archive: &Archive) -> Result<Standby, BrokerError> {
    let mut points: Vec<RestorePointId> = Vec::new();
    for cluster in archive.clusters().await? {
        let others = if cluster == archive.cluster() { Vec::new() } else { archive.points(cluster).await? };
        if others.last().map(|point| point.at) > points.last().map(|point| point.at) {
            points = others;
        }
    }
    let Some(point) = Stock::new(archive).newest_complete(&points, None).await? else {
        return Ok(Standby::default());
    };
    Ok(Standby {
        interval: metadata_of(&point)?.settings().duration_of_cluster(BACKUP_INTERVAL),
        newest: Some(point.id),
    })
}
