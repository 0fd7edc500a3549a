//! Lists the restore points in the bucket, and finds the one that an operator means.

use futures_util::future::BoxFuture;
use highwater_node_runtime::error::BrokerError;
use highwater_types::{ClusterId, PointNumber, RestorePointId, TimestampMs};

use super::Backups;
use super::cluster_names::offer;
use super::resolve_fork::require_one_history;

/// Chooses the newest restore point that meets all conditions.
#[derive(Debug, Clone, Default)]
pub struct PointChoice {
    /// Name or id of the cluster that took it.
    pub cluster: Option<String>,
    /// The latest time that the point may have, inclusive.
    pub until: Option<TimestampMs>,
    /// Points of two histories may have the same number, so `until` may still be needed.
    pub number: Option<PointNumber>,
    /// Whether a restore may use a point although the bucket lacks some of its objects.
    pub allows_incomplete: bool,
    /// Whether a restore may use a point although keys were erased after it.
    pub allows_erased_keys: bool,
    /// Whether a restored cluster gets the point's users and rights, although later points no longer have them.
    pub has_old_access: bool,
}

/// Whose points may be chosen.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    /// This cluster is preferred, unless the choice names another.
    AnyCluster,
    /// A cluster cannot be filled from its own points.
    OtherCluster,
}

impl PointChoice {
    pub(crate) fn is_early_enough(&self, point: RestorePointId) -> bool {
        self.until.is_none_or(|until| point.at <= until)
    }

    fn admits(&self, point: RestorePointId) -> bool {
        self.is_early_enough(point) && self.number.is_none_or(|number| point.number == number)
    }
}

impl Backups {
    /// Returns the points of one cluster or of all, by cluster and from oldest to newest.
    ///
    /// # Errors
    /// Returns an error if the node has no bucket, or if it fails.
    pub(crate) fn list_points(
        &self,
        cluster: Option<ClusterId>,
    ) -> BoxFuture<'_, Result<Vec<RestorePointId>, BrokerError>> {
        Box::pin(async move {
            self.require_bucket()?;
            let archive = self.archive()?;
            let clusters = match cluster {
                Some(cluster) => vec![cluster],
                None => archive.clusters().await?,
            };
            let mut points = Vec::new();
            for cluster in clusters {
                points.extend(archive.points(cluster).await?);
            }
            let image = self.cluster.image();
            points.retain(|point| {
                point.is_restorable && (point.cluster != archive.cluster() || image.backup().retains(*point))
            });
            points.sort_unstable();
            Ok(points)
        })
    }

    /// Refuses a choice that leaves the cluster or its history open.
    pub(crate) async fn choose_point(
        &self,
        choice: PointChoice,
        source: Source,
    ) -> Result<RestorePointId, BrokerError> {
        let points = self.candidates(&choice, source).await?;
        let (Some(first), Some(last)) = (points.first(), points.last()) else {
            return Err(BrokerError::invalid_request(match source {
                Source::AnyCluster => {
                    "there is no restore point of that cluster; `highwater backup list` shows all in the bucket"
                        .to_owned()
                }
                Source::OtherCluster => format!(
                    "{} has no such restore point of another cluster: start new nodes with the storage.url of the lost \
                     ones, or give them that address as storage.restore_url",
                    self.archive()?.restore_address()
                ),
            }));
        };
        if first.cluster != last.cluster {
            let several = self.by_cluster(&points).await?;
            return Err(BrokerError::invalid_request(format!(
                "several clusters have restore points in the bucket; choose one with --from: {}",
                offer(&several)
            )));
        }
        let Some(chosen) = points.iter().copied().rfind(|point| choice.admits(*point)) else {
            return Err(BrokerError::invalid_request(format!(
                "there is no such restore point: they reach from number {} at {} to number {} at {}",
                first.number,
                first.at.date(),
                last.number,
                last.at.date()
            )));
        };
        require_one_history(self.archive()?, &points, &choice, chosen).await?;
        Ok(chosen)
    }

    /// Returns the sorted points of the clusters that a choice may mean.
    async fn candidates(
        &self,
        choice: &PointChoice,
        source: Source,
    ) -> Result<Vec<RestorePointId>, BrokerError> {
        let own = self.cluster_id();
        let prefers_own = source == Source::AnyCluster && self.cluster.image().backup().newest.is_some();
        let mut points = match &choice.cluster {
            Some(wanted) => self.points_of(wanted).await?,
            None => self.list_points(prefers_own.then_some(own)).await?,
        };
        if source == Source::OtherCluster {
            points.retain(|point| point.cluster != own);
        }
        Ok(points)
    }

    /// Gives an operator an error that is not worth a retry.
    pub(crate) fn require_bucket(&self) -> Result<(), BrokerError> {
        self.archive().map_err(|error| BrokerError::invalid_request(error.to_string()))?;
        Ok(())
    }
}
