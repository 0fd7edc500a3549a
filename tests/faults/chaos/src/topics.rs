//! Topics used in a run.

use std::time::Duration;

use highwater_client::v1::CreateTopicRequest;
use highwater_client::{Client, ClientError};
use highwater_types::ErrorCode;
use tokio::time::Instant;

/// Number of replicas of each partition, one per node.
const REPLICAS: u32 = 3;

/// A test topic.
#[derive(Debug, Clone, Copy)]
pub struct Topic {
    /// Topic name.
    pub name: &'static str,
    /// Number of partitions.
    pub partitions: u32,
    /// True if only idempotent producers write to the topic.
    pub is_idempotent: bool,
    /// True if retention deletes the oldest records during the run.
    pub has_retention: bool,
}

/// Topics that exist throughout the run, indexed by topic number.
pub const TOPICS: [Topic; 3] = [
    Topic { name: "orders", partitions: 6, is_idempotent: true, has_retention: false },
    Topic { name: "plain", partitions: 3, is_idempotent: false, has_retention: false },
    Topic { name: "short", partitions: 3, is_idempotent: true, has_retention: true },
];

/// The topic that is repeatedly deleted and recreated during the run (see
/// [`recreated_topic`](crate::recreated_topic)).
pub const RECREATED: Topic =
    Topic { name: "recreated", partitions: 2, is_idempotent: true, has_retention: false };
/// Topic number of the first incarnation of the recreated topic. Later incarnations are numbered
/// consecutively.
pub const FIRST_INCARNATION: usize = TOPICS.len();

impl Topic {
    /// Returns the topic with the given number. Each incarnation of the recreated topic has its own number,
    /// but this function returns [`RECREATED`] for all of them.
    pub fn numbered(number: usize) -> &'static Self {
        TOPICS.get(number).unwrap_or(&RECREATED)
    }

    fn configs(&self) -> Vec<(&'static str, &'static str)> {
        // The nodes' clocks jump but the producers' clocks do not, so topics must accept all timestamps.
        // Records are kept for 30 days, so a node that believed a clock a year ahead would delete them.
        let mut configs =
            vec![("retention.ms", "2592000000"), ("message.timestamp.after.max.ms", "9223372036854775807")];
        configs.push(("segment.bytes", if self.has_retention { "131072" } else { "1048576" }));
        if self.has_retention {
            configs.push(("retention.bytes", "524288"));
        }
        configs
    }
}

/// Creates a topic. Retries for up to `timeout`, because the cluster might still be starting.
///
/// # Errors
/// Returns an error if the topic cannot be created in time.
pub async fn create(client: &Client, topic: &Topic, timeout: Duration) -> Result<(), ClientError> {
    let deadline = Instant::now() + timeout;
    let pairs = topic.configs().into_iter().map(|(name, value)| (name.to_owned(), value.to_owned()));
    let request = CreateTopicRequest {
        name: topic.name.to_owned(),
        partitions: topic.partitions,
        replication_factor: REPLICAS,
        configs: pairs.collect(),
        ..CreateTopicRequest::default()
    };
    loop {
        match client.admin().create_topic(request.clone()).await {
            Ok(_) => return Ok(()),
            // An earlier attempt succeeded, but its response was lost.
            Err(error) if error.code() == Some(ErrorCode::TopicAlreadyExists) => return Ok(()),
            Err(error) if Instant::now() >= deadline => return Err(error),
            Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
}
