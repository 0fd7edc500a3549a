//! Responses to metadata commands.

use highwater_types::{ErrorCode, ProducerId, TimestampMs, TopicId};

use crate::cluster::MetadataVersion;

/// Response to an accepted command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MetadataResponse {
    /// Metadata version that includes the effect of the command. All later versions include it too.
    pub version: MetadataVersion,
    /// Outcome of the command.
    pub outcome: Outcome,
}

/// Outcome of an accepted command, including any values that the proposer needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The metadata is in the requested state.
    Done,
    /// The topic was created, either now or by an earlier attempt.
    TopicCreated {
        /// Id of the topic.
        topic: TopicId,
        /// Number of partitions in the topic.
        partitions: u32,
    },
    /// The partitions were added, either now or by an earlier attempt.
    PartitionsAdded {
        /// Total number of partitions in the topic.
        partitions: u32,
    },
    /// The topic was deleted, either now or by an earlier attempt.
    TopicDeleted {
        /// End of the grace period for the topic's data.
        data_kept_until: TimestampMs,
    },
    /// A block of producer ids was allocated to the proposer.
    ProducerIds {
        /// First id of the block.
        first: ProducerId,
        /// Number of ids in the block, including `first`.
        count: i64,
    },
}

/// Response to a rejected command, as sent to the proposer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Refusal {
    /// Error code for the client.
    pub code: ErrorCode,
    /// Reason for the rejection, including the values involved.
    pub message: String,
}
