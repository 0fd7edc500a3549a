//! Creates missing topics when a client requests their metadata. Both the request and the node's settings must
//! allow it.

use std::time::Duration;

use highwater_gateway::{BrokerError, CreateTopic, TopicDescription, to};
use highwater_types::{ConfigOverrides, ErrorCode};

use crate::handler::{Call, Handler};

/// Maximum time to wait for the partitions of an automatically created topic to elect leaders. After that,
/// clients have to retry.
const CREATION_WAIT: Duration = Duration::from_secs(1);

/// Topics that only Kafka's brokers write. A monitoring tool that found one of them empty would report that all is well.
const KAFKAS_INTERNAL_TOPICS: [&str; 4] =
    ["__cluster_metadata", "__consumer_offsets", "__share_group_state", "__transaction_state"];

impl Handler {
    /// Describes a topic. If the topic does not exist, creates it first, provided that the request and the
    /// node's settings allow it.
    pub(crate) async fn describe_or_create(
        &self,
        call: &Call,
        name: &str,
        may_create: bool,
    ) -> Result<TopicDescription, BrokerError> {
        let described = call.describe_topic(name);
        let is_unknown =
            described.as_ref().is_err_and(|error| error.code == ErrorCode::UnknownTopicOrPartition);
        if !(is_unknown && may_create && self.options.auto_create_topics)
            || KAFKAS_INTERNAL_TOPICS.contains(&name)
        {
            return described;
        }
        self.create_topic(call, name).await?;
        call.describe_topic(name)
    }

    /// Creates a topic with the default settings.
    async fn create_topic(&self, call: &Call, name: &str) -> Result<(), BrokerError> {
        let create = CreateTopic {
            name: name.to_owned(),
            partitions: None,
            replication_factor: None,
            placement: None,
            configs: ConfigOverrides::new(),
            validate_only: false,
            wait_max: Some(CREATION_WAIT),
        };
        match call.session.grant(to::CreateTopic, name)?.create(create).await {
            // Ignore this error, because it means that another client has just created the topic.
            Err(error) if error.code == ErrorCode::TopicAlreadyExists => Ok(()),
            created => created.map(drop),
        }
    }
}
