//! A reader's position in a topic. The client keeps it, so a node has no state for readers and any node can continue.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use highwater_broker::BrokerError;
use prost::Message;

/// More than the cursor of a reader with the most partitions.
const TEXT_BYTES_MAX: usize = 32 << 10;

/// As text, this message in base64url. Version 0.3 knows only the first four fields, so the others can be missing.
///
/// Invariant: `partitions` and `offsets` have the same length.
#[derive(Message)]
pub(super) struct Cursor {
    #[prost(string, tag = 1)]
    pub(super) topic_id: String,
    /// Whether partitions that are added later are read too.
    #[prost(bool, tag = 2)]
    pub(super) has_all_partitions: bool,
    /// In the order of their turns.
    #[prost(uint32, repeated, tag = 3)]
    pub(super) partitions: Vec<u32>,
    /// The next offset to read in each partition.
    #[prost(int64, repeated, tag = 4)]
    pub(super) offsets: Vec<i64>,
    /// The epoch in which each offset was last valid, or 0.
    #[prost(uint32, repeated, tag = 5)]
    pub(super) leader_epochs: Vec<u32>,
    /// Average size of the latest records, or 0.
    #[prost(uint32, tag = 6)]
    pub(super) record_bytes: u32,
    /// Set if only this key is read, from its partition.
    #[prost(bytes = "bytes", optional, tag = 11)]
    pub(super) key: Option<Bytes>,
    #[prost(bool, tag = 12)]
    pub(super) only_latest: bool,
    /// Whether the key's last record before the offset was no tombstone.
    #[prost(bool, tag = 14)]
    pub(super) knows_value: bool,
    /// When the topic was restored with its cluster, or 0. Missing up to version 0.5.
    #[prost(int64, optional, tag = 15)]
    pub(super) restored_at_ms: Option<i64>,
}

/// The cursor of a reader that goes backward. Its lists have other tags, so that no node takes it for a [`Cursor`].
///
/// Invariant: the first three lists have the same length. All lack the partitions that have no older records.
#[derive(Message)]
pub(super) struct BackwardCursor {
    #[prost(string, tag = 1)]
    pub(super) topic_id: String,
    #[prost(uint32, repeated, tag = 7)]
    pub(super) partitions: Vec<u32>,
    /// In each partition, the records below this offset are still to be read.
    #[prost(int64, repeated, tag = 8)]
    pub(super) ends: Vec<i64>,
    /// The latest time of those records, as the difference to the previous partition's. Whole times would not fit into
    /// the head of an HTTP request.
    #[prost(sint64, repeated, tag = 9)]
    pub(super) time_steps_ms: Vec<i64>,
    /// Always set. Without it, the cursor after the oldest record would look like any other.
    #[prost(bool, tag = 10)]
    pub(super) is_backward: bool,
    /// The most that an earlier page has found behind open transactions.
    #[prost(uint64, tag = 13)]
    pub(super) held_back: u64,
    /// As in a [`Cursor`].
    #[prost(int64, optional, tag = 15)]
    pub(super) restored_at_ms: Option<i64>,
    /// The epoch in which each end was last valid, or 0, as the difference to the previous partition's. Missing up to
    /// version 0.5.
    #[prost(sint64, repeated, tag = 16)]
    pub(super) epoch_steps: Vec<i64>,
}

impl Cursor {
    pub(super) fn parse(text: &str) -> Result<Self, BrokerError> {
        let is_whole = |cursor: &Self| {
            let count = cursor.offsets.len();
            count > 0 && count == cursor.partitions.len() && (cursor.key.is_none() || count == 1)
        };
        decode(text).filter(is_whole).ok_or_else(damaged)
    }

    pub(super) fn to_text(&self) -> String {
        URL_SAFE_NO_PAD.encode(self.encode_to_vec())
    }
}

impl BackwardCursor {
    pub(super) fn parse(text: &str) -> Result<Self, BrokerError> {
        let is_whole = |cursor: &Self| {
            cursor.is_backward
                && [cursor.ends.len(), cursor.time_steps_ms.len()] == [cursor.partitions.len(); 2]
        };
        decode(text).filter(is_whole).ok_or_else(damaged)
    }

    pub(super) fn to_text(&self) -> String {
        URL_SAFE_NO_PAD.encode(self.encode_to_vec())
    }
}

/// Returns the difference of each number to the one before it.
pub(super) fn to_steps(numbers: impl Iterator<Item = i64>) -> Vec<i64> {
    numbers.scan(0, |previous, number| Some(number.wrapping_sub(std::mem::replace(previous, number)))).collect()
}

pub(super) fn from_steps(steps: Vec<i64>) -> impl Iterator<Item = i64> {
    steps.into_iter().scan(0_i64, |number, step| {
        *number = number.wrapping_add(step);
        Some(*number)
    })
}

fn decode<M: Message + Default>(text: &str) -> Option<M> {
    let text = Some(text).filter(|text| text.len() <= TEXT_BYTES_MAX)?;
    M::decode(&URL_SAFE_NO_PAD.decode(text).ok()?[..]).ok()
}

fn damaged() -> BrokerError {
    BrokerError::invalid_request(
        "the cursor is damaged, or for the other direction: pass that of the last response unchanged",
    )
}
