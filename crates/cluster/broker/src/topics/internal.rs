//! The internal topics that store records. Each is created when it is first needed.

use highwater_node_runtime::error::BrokerError;
use highwater_types::{ErrorCode, TopicId};

use super::{CreateTopic, Topics};

/// Records stay until a node deletes them, and can be as large as the messages of queues.
const SETTINGS: [(&str, &str); 3] =
    [("retention.ms", "-1"), ("retention.bytes", "-1"), ("max.message.bytes", "16777216")];

pub(crate) struct InternalTopic {
    pub(crate) name: &'static str,
    pub(crate) partitions: u32,
}

impl Topics {
    pub(crate) fn find_internal(&self, topic: &InternalTopic) -> Option<TopicId> {
        self.cluster.image().topic_by_name(topic.name).map(|topic| topic.id)
    }

    pub(crate) async fn ensure_internal(&self, topic: &InternalTopic) -> Result<(), BrokerError> {
        if self.find_internal(topic).is_some() {
            return Ok(());
        }
        let request = CreateTopic {
            name: topic.name.to_owned(),
            partitions: Some(topic.partitions),
            replication_factor: None,
            placement: None,
            configs: SETTINGS.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
            validate_only: false,
            wait_max: None,
        };
        match self.create_internal(request).await {
            Ok(_) => Ok(()),
            // Another request created the topic first.
            Err(error) if error.code == ErrorCode::TopicAlreadyExists => {
                self.cluster.wait_for_version(error.metadata_version).await?;
                match self.find_internal(topic) {
                    Some(topic) => self.wait_for_leaders(&[topic]).await,
                    None => Err(error),
                }
            }
            Err(error) => Err(error),
        }
    }
}
