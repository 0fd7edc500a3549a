//! The internal topics that store messages outside of their queues: delayed messages, and copies of stragglers. Each is
//! created when it is first needed.

use highwater_node_runtime::error::BrokerError;
use highwater_types::TopicId;
use highwater_types::limits::DELAY_LEVELS;
use highwater_types::topic_name::{DELAYED_TOPIC, STRAGGLERS_TOPIC};

use super::Queues;
use crate::topics::InternalTopic;

/// Each partition is a level that messages pass through until their delay is over.
const DELAYED: InternalTopic = InternalTopic { name: DELAYED_TOPIC, partitions: DELAY_LEVELS };

const STRAGGLERS: InternalTopic = InternalTopic { name: STRAGGLERS_TOPIC, partitions: 1 };

impl Queues {
    /// Returns the topic for delayed messages, or `None` if it does not exist yet. It exists if there is a delayed
    /// exchange.
    pub fn delayed_topic(&self) -> Option<TopicId> {
        self.topics.find_internal(&DELAYED)
    }

    /// Creates the topic for delayed messages if it does not exist yet.
    ///
    /// # Errors
    /// Returns an error if the topic could not be created. The error is `UNSUPPORTED` if some node runs a version without
    /// delayed messages.
    pub async fn ensure_delayed_topic(&self) -> Result<(), BrokerError> {
        self.topics.ensure_internal(&DELAYED).await
    }

    /// Returns the topic for copies of stragglers, or `None` if it does not exist yet.
    pub fn stragglers_topic(&self) -> Option<TopicId> {
        self.topics.find_internal(&STRAGGLERS)
    }

    /// Creates the topic for copies of stragglers if it does not exist yet.
    ///
    /// # Errors
    /// Returns an error if the topic could not be created. The error is `UNSUPPORTED` if some node runs a version that
    /// does not look for messages there.
    pub async fn ensure_stragglers_topic(&self) -> Result<(), BrokerError> {
        self.topics.ensure_internal(&STRAGGLERS).await
    }
}
