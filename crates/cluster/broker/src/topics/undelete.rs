//! Lists deleted topics and brings them back.

use std::cmp::Reverse;

use highwater_controller::MetadataCommand;
use highwater_node_runtime::error::BrokerError;
use highwater_node_runtime::request::TopicRef;
use highwater_routing::HostName;
use highwater_types::{ErrorCode, TimestampMs, TopicId};

use super::{Topics, answer_by};

/// A deleted topic that can be brought back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestorableTopic {
    /// Name that the topic had.
    pub name: String,
    /// Id of the topic.
    pub id: TopicId,
    /// Number of partitions.
    pub partitions: u32,
    /// Time of the deletion.
    pub deleted_at: TimestampMs,
    /// End of the grace period.
    pub kept_until: TimestampMs,
    /// Host and name of the queue that returns with the topic.
    pub queue: Option<(HostName, String)>,
}

impl Topics {
    /// Returns the deleted topics that can be brought back, the most recently deleted one first.
    pub fn restorable(&self) -> Vec<RestorableTopic> {
        let image = self.cluster.image();
        let kept = image.deleted_topics().filter(|deleted| deleted.restorable.is_some()).map(|deleted| {
            RestorableTopic {
                name: deleted.name.as_str().to_owned(),
                id: deleted.topic,
                partitions: deleted.partition_count,
                deleted_at: deleted.deleted_at,
                kept_until: deleted.data_kept_until,
                queue: deleted
                    .queue
                    .as_ref()
                    .map(|saved| (saved.queue.host.clone(), saved.queue.name.to_string())),
            }
        });
        let mut kept: Vec<RestorableTopic> = kept.collect();
        kept.sort_by_key(|topic| Reverse(topic.deleted_at));
        kept
    }

    /// Brings a deleted topic back under `name`. Without an id, it is the most recently deleted one of its name. Returns its id
    /// and the metadata version that contains it.
    ///
    /// # Errors
    /// Returns an error if no such topic is kept or the name is taken. After a `TIMEOUT`, the topic might still come back.
    pub async fn undelete(&self, deleted: &TopicRef, name: String) -> Result<(TopicId, u64), BrokerError> {
        self.cluster.refresh().await?;
        let is_meant =
            |kept: &RestorableTopic| kept.name == deleted.name && deleted.id.is_none_or(|id| id == kept.id);
        let Some(RestorableTopic { id, .. }) = self.restorable().into_iter().find(is_meant) else {
            let message = format!(
                "no deleted topic '{}'{} can be brought back; `highwater topic list --deleted` shows those that can",
                deleted.name,
                deleted.id.map(|id| format!(" with id {id}")).unwrap_or_default()
            );
            return Err(BrokerError::new(ErrorCode::UnknownTopicOrPartition, message).with_topic(&deleted.name));
        };
        self.cluster
            .propose(&MetadataCommand::UndeleteTopic { topic: id, name: name.clone() })
            .await
            .map_err(|error| error.with_topic(name))?;
        Ok((id, self.wait_until_ready(id, answer_by(None)).await?.metadata_version))
    }
}
