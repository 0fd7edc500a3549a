//! The internal topics that store messages outside of their queues: delayed messages, and copies of stragglers. Each is
//! created when it is first needed.

use highwater_controller::FeatureLevel;
use highwater_types::limits::DELAY_LEVELS;
use highwater_types::topic_name::{DELAYED_TOPIC, STRAGGLERS_TOPIC};
use highwater_types::{ErrorCode, TopicId};

use super::Queues;
use crate::error::BrokerError;
use crate::topics::CreateTopic;

/// Settings of these topics. Messages stay until a node deletes them, and are as large as in queues.
const SETTINGS: [(&str, &str); 3] =
    [("retention.ms", "-1"), ("retention.bytes", "-1"), ("max.message.bytes", "16777216")];

/// An internal topic for messages.
struct InternalTopic {
    name: &'static str,
    partitions: u32,
    level: FeatureLevel,
    /// What is impossible without the topic.
    purpose: &'static str,
}

/// Each partition is a level that messages pass through until their delay is over.
const DELAYED: InternalTopic = InternalTopic {
    name: DELAYED_TOPIC,
    partitions: DELAY_LEVELS,
    level: FeatureLevel::DELAYED_MESSAGES,
    purpose: "messages cannot be delayed",
};

const STRAGGLERS: InternalTopic = InternalTopic {
    name: STRAGGLERS_TOPIC,
    partitions: 1,
    level: FeatureLevel::STRAGGLERS,
    purpose: "finished messages behind an unfinished one cannot be deleted",
};

impl Queues {
    /// Returns the topic for delayed messages, or `None` if it does not exist yet. It exists if there is a delayed
    /// exchange.
    pub fn delayed_topic(&self) -> Option<TopicId> {
        self.find_internal(&DELAYED)
    }

    /// Creates the topic for delayed messages if it does not exist yet.
    ///
    /// # Errors
    /// Returns an error if the topic could not be created. The error is `UNSUPPORTED` if some node runs a version without
    /// delayed messages.
    pub async fn ensure_delayed_topic(&self) -> Result<(), BrokerError> {
        self.ensure_internal(&DELAYED).await
    }

    /// Returns the topic for copies of stragglers, or `None` if it does not exist yet.
    pub fn stragglers_topic(&self) -> Option<TopicId> {
        self.find_internal(&STRAGGLERS)
    }

    /// Creates the topic for copies of stragglers if it does not exist yet.
    ///
    /// # Errors
    /// Returns an error if the topic could not be created. The error is `UNSUPPORTED` if some node runs a version that
    /// does not look for messages there.
    pub async fn ensure_stragglers_topic(&self) -> Result<(), BrokerError> {
        self.ensure_internal(&STRAGGLERS).await
    }

    fn find_internal(&self, topic: &InternalTopic) -> Option<TopicId> {
        self.cluster.image().topic_by_name(topic.name).map(|topic| topic.id)
    }

    async fn ensure_internal(&self, topic: &InternalTopic) -> Result<(), BrokerError> {
        if self.find_internal(topic).is_some() {
            return Ok(());
        }
        let image = self.cluster.image();
        let level = image.cluster().map_or(FeatureLevel(0), |cluster| cluster.feature_level);
        if level < topic.level {
            let message =
                format!("{} yet, because some nodes run an older version; upgrade all nodes", topic.purpose);
            return Err(BrokerError::new(ErrorCode::Unsupported, message));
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
        match self.topics.create_internal(request).await {
            Ok(_) => Ok(()),
            // Another request created the topic first.
            Err(error) if error.code == ErrorCode::TopicAlreadyExists => {
                self.cluster.wait_for_version(error.metadata_version).await?;
                match self.find_internal(topic) {
                    Some(topic) => self.topics.wait_for_leaders(topic).await,
                    None => Err(error),
                }
            }
            Err(error) => Err(error),
        }
    }
}
