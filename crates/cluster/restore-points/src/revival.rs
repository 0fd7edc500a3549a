//! Keeps a restore from bringing back what was removed on purpose after its point: erased keys, and access.

use highwater_controller::{MetadataImage, TopicRecord};
use highwater_node_runtime::error::BrokerError;
use highwater_types::RestorePointId;
use highwater_types::wording::name_list;

use super::Backups;

const TOPICS_NAMED_MAX: usize = 5;

impl Backups {
    /// Returns the newest metadata of a point's cluster in the bucket, or `None` if the point has it. A damaged point is
    /// skipped, because it may be the reason why an older one is restored.
    pub(crate) async fn metadata_after(
        &self,
        point: RestorePointId,
    ) -> Result<Option<MetadataImage>, BrokerError> {
        let points = self.list_points(Some(point.cluster)).await?;
        for later in points.into_iter().rev().filter(|later| later.number > point.number) {
            let downloaded = self.archive()?.point(later).await.map_err(BrokerError::from);
            match downloaded.and_then(|later| self.cached_metadata_of(&later)) {
                Err(error) if !error.code.is_retriable() => {
                    tracing::warn!(point = %later, %error, "a restore ignores a later point")
                }
                metadata => return metadata.map(Some),
            }
        }
        Ok(None)
    }
}

/// Refuses saved topics from which one of the `later` images knows an erasure.
pub(crate) fn check_erasures<'a>(
    saved: &MetadataImage,
    topics: impl Iterator<Item = &'a TopicRecord>,
    later: &[&MetadataImage],
) -> Result<(), BrokerError> {
    let is_erased_since = |topic: &&TopicRecord| {
        let mut erasures = later.iter().filter_map(|image| image.backup().erasures.get(&topic.id));
        erasures.any(|erasure| erasure.version > saved.version())
    };
    let names: Vec<String> = topics.filter(is_erased_since).map(|topic| topic.name.to_string()).collect();
    if names.is_empty() {
        return Ok(());
    }
    Err(BrokerError::invalid_request(format!(
        "keys were erased from {} after this restore point, with `topic erase` or `topic compact`, and it would bring \
         them back: choose a later point, or pass --allow-erased-keys and erase them again before any client reads",
        name_list(&names[..names.len().min(TOPICS_NAMED_MAX)], names.len(), TOPICS_NAMED_MAX)
    )))
}
