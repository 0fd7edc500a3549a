//! Finds the clusters in the bucket by name. Another cluster's name is in the metadata of its newest restore point.
//!
//! A cluster also answers to its generated name, which tells two with the same `cluster.name` apart.

use futures_util::future::BoxFuture;
use highwater_node_runtime::error::BrokerError;
use highwater_types::{ClusterId, RestorePointId};

use super::Backups;

/// The search for a name skips a damaged point, but does not download a whole folder of them.
const POINTS_TRIED_MAX: usize = 3;

/// A cluster that has restore points.
#[derive(Debug, Clone)]
pub struct SavedCluster {
    /// The id is also the name of the cluster's folder.
    pub id: ClusterId,
    /// Other clusters may have the same name.
    pub name: String,
    /// The cluster's restore points, from oldest to newest.
    pub points: Vec<RestorePointId>,
}

impl Backups {
    /// Returns all clusters with restore points, or those with this name or id.
    ///
    /// # Errors
    /// Returns an error if none has the name, if the node has no bucket, or if it fails.
    pub fn saved_clusters(
        &self,
        wanted: Option<String>,
    ) -> BoxFuture<'_, Result<Vec<SavedCluster>, BrokerError>> {
        Box::pin(async move {
            let id = wanted.as_deref().and_then(|text| text.parse::<ClusterId>().ok());
            let all = self.by_cluster(&self.list_points(id).await?).await?;
            match (wanted, id) {
                (Some(name), None) => with_name(all, &name),
                _ => Ok(all),
            }
        })
    }

    /// Returns the points of all clusters with this name or id.
    pub(crate) async fn points_of(&self, wanted: &str) -> Result<Vec<RestorePointId>, BrokerError> {
        if let Ok(id) = wanted.parse::<ClusterId>() {
            return self.list_points(Some(id)).await;
        }
        let clusters = self.saved_clusters(Some(wanted.to_owned())).await?;
        Ok(clusters.into_iter().flat_map(|cluster| cluster.points).collect())
    }

    /// Returns the name of this cluster.
    pub fn own_name(&self) -> String {
        self.cluster.settings().cluster_name(self.cluster_id())
    }

    pub(crate) async fn name_of(&self, cluster: ClusterId) -> Result<String, BrokerError> {
        if cluster == self.cluster_id() {
            return Ok(self.own_name());
        }
        let archive = self.archive()?;
        let points = archive.points(cluster).await?;
        for id in points.into_iter().rev().take(POINTS_TRIED_MAX) {
            let point = match archive.point(id).await {
                Err(error) if error.lost_object().is_some() => continue,
                found => found?,
            };
            if let Ok(saved) = self.cached_metadata_of(&point) {
                return Ok(saved.settings().cluster_name(cluster));
            }
        }
        Ok(cluster.generated_name())
    }

    /// The points must be sorted.
    pub(crate) async fn by_cluster(&self, points: &[RestorePointId]) -> Result<Vec<SavedCluster>, BrokerError> {
        let groups: Vec<_> =
            points.chunk_by(|one, next| one.cluster == next.cluster).map(<[_]>::to_vec).collect();
        let mut clusters = Vec::new();
        for points in groups {
            let id = points[0].cluster;
            clusters.push(SavedCluster { id, name: self.name_of(id).await?, points });
        }
        Ok(clusters)
    }
}

impl SavedCluster {
    fn answers_to(&self, name: &str) -> bool {
        self.name == name || self.id.generated_name() == name
    }
}

/// Offers each cluster under a name that chooses no other one.
pub(crate) fn offer(clusters: &[SavedCluster]) -> String {
    let is_unique = |name: &String| clusters.iter().filter(|cluster| cluster.answers_to(name)).count() == 1;
    let offers = clusters.iter().filter_map(|SavedCluster { id, name, points }| {
        let unique =
            [name.clone(), id.generated_name()].into_iter().find(is_unique).unwrap_or_else(|| id.to_string());
        let shared = if unique == *name { String::new() } else { format!("named {name}, ") };
        Some(format!(
            "{unique} ({shared}from {} until {})",
            points.first()?.at.date(),
            points.last()?.at.date()
        ))
    });
    offers.collect::<Vec<_>>().join(", ")
}

fn with_name(all: Vec<SavedCluster>, name: &str) -> Result<Vec<SavedCluster>, BrokerError> {
    let (found, others): (Vec<_>, Vec<_>) = all.into_iter().partition(|cluster| cluster.answers_to(name));
    if !found.is_empty() {
        return Ok(found);
    }
    let hint = if others.is_empty() {
        "no other has one either, so check storage.url and storage.restore_url".to_owned()
    } else {
        format!("choose one with --from: {}", offer(&others))
    };
    Err(BrokerError::invalid_request(format!("no cluster of that name has a restore point; {hint}")))
}
