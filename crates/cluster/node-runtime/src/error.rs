//! The broker's error type. Listeners map each [`ErrorCode`] to an error code in their own protocol.
//!
//! Errors have no offset field, because an offset in a response always means success. An error can mention
//! offsets only in its message.

use highwater_access::ResourceKind;
use highwater_archive::ArchiveError;
use highwater_consumer_groups::GroupsError;
use highwater_controller::MetadataError;
use highwater_types::{ConfigError, ErrorCode, NodeId, PartitionIndex, TopicNameError};

/// Error response to a request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct BrokerError {
    /// Error code. Also indicates whether a retry can help.
    pub code: ErrorCode,
    /// Human-readable description, including the numbers involved.
    pub message: String,
    /// Affected topic, if any.
    pub topic: Option<String>,
    /// Affected partition, if any.
    pub partition: Option<PartitionIndex>,
    /// Metadata version that the response is based on, or 0 if it does not depend on the metadata.
    pub metadata_version: u64,
    /// Leader that the request should be sent to, if known.
    pub leader: Option<LeaderHint>,
    /// Indexes (within the batch) of the records that caused the error. Empty if no individual record caused
    /// it.
    pub invalid_records: Box<[u32]>,
    /// Kind of the resource to which access was denied. Kafka has an error code for each.
    pub denied: Option<ResourceKind>,
}

/// Likely leader of a partition or of the metadata group, or likely coordinator of a consumer group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaderHint {
    /// Node id.
    pub node: NodeId,
    /// Client address, `host:port`.
    pub address: String,
}

impl BrokerError {
    /// Creates an error without a topic, partition, metadata version or leader.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self {
            code,
            message: message.into(),
            topic: None,
            partition: None,
            metadata_version: 0,
            leader: None,
            invalid_records: Box::default(),
            denied: None,
        }
    }

    /// Creates an `INVALID_REQUEST` error, for a malformed or contradictory request.
    pub fn invalid_request(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::InvalidRequest, message)
    }

    /// Creates the error for requests that fail because the node is shutting down.
    pub fn stopping() -> Self {
        Self::new(ErrorCode::Unavailable, "the node is shutting down")
    }

    /// Sets the affected topic.
    #[must_use]
    pub fn with_topic(mut self, topic: impl Into<String>) -> Self {
        self.topic = Some(topic.into());
        self
    }

    /// Sets the affected partition.
    #[must_use]
    pub fn with_partition(mut self, partition: PartitionIndex) -> Self {
        self.partition = Some(partition);
        self
    }

    /// Sets the metadata version that the response is based on.
    #[must_use]
    pub fn with_metadata_version(mut self, version: u64) -> Self {
        self.metadata_version = version;
        self
    }
}

/// Returns the error for a command that the metadata has rejected.
pub fn refused(error: &MetadataError) -> BrokerError {
    BrokerError::new(error.code(), error.to_string())
}

impl From<TopicNameError> for BrokerError {
    fn from(error: TopicNameError) -> Self {
        Self::new(ErrorCode::InvalidTopicName, error.to_string())
    }
}

impl From<ConfigError> for BrokerError {
    fn from(error: ConfigError) -> Self {
        Self::new(ErrorCode::InvalidConfig, error.to_string())
    }
}

impl From<GroupsError> for BrokerError {
    fn from(error: GroupsError) -> Self {
        Self::new(error.code(), error.to_string())
    }
}

impl From<ArchiveError> for BrokerError {
    fn from(error: ArchiveError) -> Self {
        Self::new(error.code(), error.to_string())
    }
}
