//! Resets and deletes the offsets of share groups that have no consumers.

use highwater_consumer_groups::GroupName;
use highwater_node_runtime::cluster::{find_partition, find_topic};
use highwater_node_runtime::error::BrokerError;
use highwater_node_runtime::request::{PartitionRef, TopicRef};
use highwater_types::{Gather as _, Offset, TopicId};

use super::ConsumerGroups;

/// For each entry of a request, the id of its topic, or the reason why the entry was left out.
type Results = Vec<Result<TopicId, BrokerError>>;

impl ConsumerGroups {
    /// Lets a share group begin again at these offsets. On return, this is durable on a majority.
    ///
    /// # Errors
    /// Returns an error if the group has consumers or belongs to a queue, or if another node coordinates it.
    pub async fn reset_share_offsets(
        &self,
        group: GroupName,
        starts: Vec<(PartitionRef, Offset)>,
    ) -> Result<Results, BrokerError> {
        let shard = self.share_shard(&group).await?;
        let (image, mut known) = (self.cluster.image(), Vec::new());
        let results = starts.into_iter().map(|(partition, start)| {
            let (_, id) = find_partition(&image, &partition)?;
            known.push((id, start));
            Ok(id.topic)
        });
        let results = results.collect();
        self.decide(&shard, move |coordinator, now, topics| {
            coordinator.reset_share(now, topics, &group, &known)
        })
        .await?;
        Ok(results)
    }

    /// Forgets the progress of a share group in some topics.
    ///
    /// # Errors
    /// Returns `UNKNOWN_GROUP`, or the errors of [`ConsumerGroups::reset_share_offsets`].
    pub async fn delete_share_offsets(
        &self,
        group: GroupName,
        topics: Vec<TopicRef>,
    ) -> Result<Results, BrokerError> {
        let shard = self.share_shard(&group).await?;
        let image = self.cluster.image();
        let results: Results = topics.iter().map(|topic| Ok(find_topic(&image, topic)?.id)).collect();
        let known = results.iter().flatten().copied().gather();
        self.decide(&shard, move |coordinator, now, topics| {
            coordinator.forget_share(now, topics, &group, &known)
        })
        .await?;
        Ok(results)
    }
}
