//! Topics used by the crash tests.

use std::fmt;

use highwater_client::Client;
use highwater_client::v1::{CreateTopicRequest, DeleteTopicRequest};

use crate::TestError;

/// Number of partitions of each topic in [`DURABLE`] and [`RELAXED`].
pub const PARTITIONS: u32 = 3;
/// Topics with `durability=fsync`.
pub const DURABLE: [&str; 2] = ["fsync-a", "fsync-b"];
/// Topics with `durability=memory`. They are allowed to lose their newest records in a power cut.
pub const RELAXED: [&str; 2] = ["memory-a", "memory-b"];
/// All topics that the producers write to.
pub const ALL: [&str; 4] = [DURABLE[0], DURABLE[1], RELAXED[0], RELAXED[1]];
/// Segment size, small enough that the load fills many segments.
const SEGMENT_BYTES: &str = "131072";

/// A partition of a test topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct TopicPartition {
    /// Topic name.
    pub topic: &'static str,
    /// Partition index.
    pub partition: u32,
}

impl fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

/// Creates the topics in [`ALL`].
pub(crate) async fn create_all(client: &Client) -> Result<(), TestError> {
    for name in ALL {
        let durability = if RELAXED.contains(&name) { "memory" } else { "fsync" };
        create(client, name, PARTITIONS, &[("durability", durability), ("segment.bytes", SEGMENT_BYTES)])
            .await?;
    }
    Ok(())
}

/// Creates a topic with a single replica.
pub(crate) async fn create(
    client: &Client,
    name: &str,
    partitions: u32,
    configs: &[(&str, &str)],
) -> Result<(), TestError> {
    let request = CreateTopicRequest {
        name: name.to_owned(),
        partitions,
        replication_factor: 1,
        configs: configs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect(),
        ..CreateTopicRequest::default()
    };
    client.admin().create_topic(request).await?;
    Ok(())
}

pub(crate) async fn delete(client: &Client, name: &str) -> Result<(), TestError> {
    let request = DeleteTopicRequest { topic: name.to_owned(), ..DeleteTopicRequest::default() };
    client.admin().delete_topic(request).await?;
    Ok(())
}
