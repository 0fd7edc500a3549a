//! Snapshot of a Raft group's log as of one entry. It is stored in a snapshot file and sent to followers that
//! need purged entries.
//!
//! ```text
//!  0       8         12     16            24
//!  ├─magic─┼─version─┼─crc──┼─body_len────┼─ body (protobuf `SnapshotMessage`) ─┤
//! ```
//!
//! Apart from its history, a snapshot depends only on the log up to its last entry. It contains no record batches, because
//! it is used only after all batches up to that entry are deleted or in the history.

use bytes::{Buf, BufMut, Bytes};
use highwater_types::Offset;
use prost::Message;

use super::checkpoint_section::{EntryMessage, LogIdMessage};
use crate::entry::{Entry, LogId, Payload};
use crate::history::HistoryManifest;

const MAGIC: [u8; 8] = *b"HWSTATE\0";
/// Version 1 has no history.
const VERSION: u32 = 2;
const HEADER_LEN: usize = 24;

/// A snapshot of a Raft group's log as of the entry `last`.
#[derive(Debug, Clone)]
pub struct RaftLogSnapshot {
    /// Last entry included in the snapshot.
    pub last: LogId,
    /// Membership entry in effect at `last`.
    pub membership: Option<Entry>,
    /// Base offset of the first batch after `last`.
    pub next_offset: Offset,
    /// Log start offset as of `last`. At most `next_offset`.
    pub log_start: Offset,
    /// Encoded state of the state machine.
    pub state: Bytes,
    /// Set if there are compacted records before `next_offset`. A leader sends an empty manifest. The follower copies the
    /// records, and stores the snapshot with the manifest of its own files.
    pub history: Option<HistoryManifest>,
}

/// Error returned when a snapshot cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    /// The actual length differs from the length in the header.
    #[error("it has {actual} bytes instead of {expected}")]
    Length {
        /// Length stated in the header, or the length of a complete header if the header itself is truncated.
        expected: u64,
        /// Actual length.
        actual: u64,
    },
    /// The magic bytes are missing.
    #[error("it does not start with a snapshot's magic bytes")]
    Magic,
    /// The checksum does not match.
    #[error("its checksum is {found:#010x}, not {expected:#010x}")]
    Checksum {
        /// Checksum computed from the data.
        expected: u32,
        /// Checksum stored in the header.
        found: u32,
    },
    /// The snapshot was written by a newer version.
    #[error("its format version is {found}, but this program supports only up to {VERSION}")]
    Newer {
        /// Format version of the snapshot.
        found: u32,
    },
    /// The contents are inconsistent or not supported by this version.
    #[error("its content is invalid: {reason}")]
    Content {
        /// The cause.
        reason: String,
    },
}

#[derive(Clone, PartialEq, Message)]
struct SnapshotMessage {
    #[prost(message, required, tag = "1")]
    last: LogIdMessage,
    #[prost(message, optional, tag = "2")]
    membership: Option<EntryMessage>,
    #[prost(int64, tag = "3")]
    next_offset: i64,
    #[prost(int64, tag = "4")]
    log_start: i64,
    #[prost(bytes = "bytes", tag = "5")]
    state: Bytes,
    #[prost(message, optional, tag = "6")]
    history: Option<HistoryManifest>,
}

impl RaftLogSnapshot {
    /// Encodes the snapshot for its file and for transfer to followers.
    pub fn encode(&self) -> Bytes {
        let message = SnapshotMessage {
            last: self.last.into(),
            membership: self.membership.as_ref().and_then(EntryMessage::new),
            next_offset: self.next_offset.0,
            log_start: self.log_start.0,
            state: self.state.clone(),
            history: self.history.clone(),
        };
        let body_len = message.encoded_len();
        let mut out = Vec::with_capacity(HEADER_LEN + body_len);
        out.put_slice(&MAGIC);
        out.put_u32_le(VERSION);
        out.put_u32_le(0);
        out.put_u64_le(body_len as u64);
        out.put_slice(&message.encode_to_vec());
        let crc = checksum(&out);
        out[12..16].copy_from_slice(&crc.to_le_bytes());
        out.into()
    }

    /// Decodes a snapshot encoded with [`RaftLogSnapshot::encode`].
    ///
    /// # Errors
    /// Returns an error if the snapshot is corrupt or was written by a newer version.
    pub fn decode(bytes: &Bytes) -> Result<Self, SnapshotError> {
        let length =
            |expected: usize| SnapshotError::Length { expected: expected as u64, actual: bytes.len() as u64 };
        let Some(mut header) = bytes.get(..HEADER_LEN) else { return Err(length(HEADER_LEN)) };
        if header[..8] != MAGIC {
            return Err(SnapshotError::Magic);
        }
        header.advance(8);
        let (version, found, body_len) = (header.get_u32_le(), header.get_u32_le(), header.get_u64_le());
        let body = bytes.slice(HEADER_LEN..);
        if body_len != body.len() as u64 {
            let expected = body_len.saturating_add(HEADER_LEN as u64);
            return Err(SnapshotError::Length { expected, actual: bytes.len() as u64 });
        }
        let expected = checksum(bytes);
        if found != expected {
            return Err(SnapshotError::Checksum { expected, found });
        }
        if version > VERSION {
            return Err(SnapshotError::Newer { found: version });
        }
        let content = |reason: String| SnapshotError::Content { reason };
        let message = SnapshotMessage::decode(body).map_err(|error| content(error.to_string()))?;
        message.snapshot().map_err(|reason| content(reason.to_owned()))
    }
}

impl SnapshotMessage {
    fn snapshot(self) -> Result<RaftLogSnapshot, &'static str> {
        let last: LogId = self.last.into();
        let membership = match self.membership {
            None => None,
            Some(message) => Some(message.entry().ok_or("a membership of unknown kind")?),
        };
        if let Some(entry) = &membership
            && (!matches!(entry.payload, Payload::Membership(_)) || entry.id > last)
        {
            return Err("its membership entry is of another kind, or later than its last entry");
        }
        if last.index.0 == u64::MAX {
            return Err("no entry can follow its last one");
        }
        if self.log_start < 0 || self.log_start > self.next_offset {
            return Err("its log start is above its log end");
        }
        Ok(RaftLogSnapshot {
            last,
            membership,
            next_offset: Offset(self.next_offset),
            log_start: Offset(self.log_start),
            state: self.state,
            history: self.history,
        })
    }
}

/// Computes the CRC32C of all bytes except the checksum itself.
fn checksum(bytes: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&bytes[..12]), &bytes[16..])
}
