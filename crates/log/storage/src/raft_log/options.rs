//! Storage options for a Raft group's log.

use bytes::Bytes;
use prost::Message;

use super::fsync_policy::Durability;
use crate::segment::SegmentOptions;

/// Storage options for a Raft group's log.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct RaftLogOptions {
    /// Durability of record batches.
    pub durability: Durability,
    /// Segment options, or `None` for a group that does not store record batches.
    pub segments: Option<SegmentOptions>,
}

#[derive(Clone, PartialEq, Message)]
struct OptionsMessage {
    #[prost(bool, tag = "1")]
    memory: bool,
    #[prost(message, optional, tag = "2")]
    segments: Option<SegmentsMessage>,
}

#[derive(Clone, PartialEq, Message)]
struct SegmentsMessage {
    #[prost(uint64, tag = "1")]
    segment_bytes: u64,
    #[prost(int64, tag = "2")]
    segment_ms: i64,
    #[prost(uint64, tag = "3")]
    index_interval_bytes: u64,
}

impl RaftLogOptions {
    /// Encodes the options for storage in the journal and the checkpoint.
    pub fn encode(&self) -> Bytes {
        let message = OptionsMessage {
            memory: self.durability == Durability::Memory,
            segments: self.segments.map(|segments| SegmentsMessage {
                segment_bytes: segments.segment_bytes,
                segment_ms: segments.segment_ms,
                index_interval_bytes: segments.index_interval_bytes,
            }),
        };
        message.encode_to_vec().into()
    }

    /// Decodes options encoded with [`RaftLogOptions::encode`].
    ///
    /// # Errors
    /// Returns an error if the bytes are not valid options, or if this version does not support them.
    pub fn decode(bytes: &[u8]) -> Result<Self, prost::DecodeError> {
        let message = OptionsMessage::decode(bytes)?;
        Ok(Self {
            durability: if message.memory { Durability::Memory } else { Durability::Fsync },
            segments: message.segments.map(|segments| SegmentOptions {
                segment_bytes: segments.segment_bytes,
                segment_ms: segments.segment_ms,
                retention_ms: None,
                index_interval_bytes: segments.index_interval_bytes,
            }),
        })
    }
}
