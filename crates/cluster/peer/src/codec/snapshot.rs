//! Encodes and decodes snapshots. Large snapshots are sent in chunks.

use bytes::Bytes;
use highwater_consensus::{LogId, PeerRequest, SnapshotTransfer, Vote};
use prost::Message;

use super::malformed;
use super::raft_types::vote;
use crate::error::PeerError;
use crate::frame::{Arrived, Correlation, Frame, FrameKind};
use crate::wire;

/// Splits the remaining state of a snapshot into chunks.
#[derive(Debug)]
pub(crate) struct StateSender {
    correlation: Correlation,
    rest: Bytes,
    position: u64,
    chunk_bytes: usize,
}

impl StateSender {
    /// Splits a snapshot into its message, the first bytes of its state, and a sender for the remaining
    /// state, if any.
    pub(super) fn begin(
        transfer: SnapshotTransfer,
        correlation: Correlation,
        chunk_bytes: usize,
    ) -> (wire::Snapshot, Bytes, Option<Self>) {
        let SnapshotTransfer { vote, last, membership, state: mut rest } = transfer;
        let state_len = rest.len() as u64;
        let first = rest.split_to(rest.len().min(chunk_bytes));
        let message = wire::Snapshot {
            vote: Some(vote.into()),
            last: last.map(Into::into),
            membership: membership.map(|(id, encoded)| wire::Membership { id: Some(id.into()), encoded }),
            state_len,
            crc: crc32c::crc32c(&first),
        };
        let position = first.len() as u64;
        let sender = (!rest.is_empty()).then_some(Self { correlation, rest, position, chunk_bytes });
        (message, first, sender)
    }

    /// Returns the next chunk, or `None` after the last one.
    ///
    /// # Errors
    /// Returns an error if the chunk does not fit into a frame.
    pub(crate) fn next_frame(&mut self) -> Result<Option<Frame>, PeerError> {
        if self.rest.is_empty() {
            return Ok(None);
        }
        let piece = self.rest.split_to(self.rest.len().min(self.chunk_bytes));
        let meta = wire::Chunk { position: self.position, crc: crc32c::crc32c(&piece) };
        self.position += piece.len() as u64;
        Frame::new(FrameKind::Chunk, self.correlation, &meta, vec![piece]).map(Some)
    }
}

/// A snapshot without its state.
#[derive(Debug)]
pub(crate) struct SnapshotHead {
    vote: Vote,
    last: Option<LogId>,
    membership: Option<(LogId, Bytes)>,
    state_len: usize,
}

impl SnapshotHead {
    /// Decodes a snapshot message. `first` contains the first bytes of the state.
    pub(super) fn decode(message: wire::Snapshot, first: &[u8]) -> Result<Self, PeerError> {
        let state_len = usize::try_from(message.state_len).ok().filter(|len| *len >= first.len());
        let state_len = state_len.ok_or_else(|| {
            malformed(format!("a state of {} bytes cannot begin with {} bytes", message.state_len, first.len()))
        })?;
        if first.is_empty() && state_len > 0 {
            return Err(malformed("the first part of its state is empty"));
        }
        if crc32c::crc32c(first) != message.crc {
            return Err(malformed("the first bytes of the state were damaged in transit"));
        }
        let membership = message.membership.map(|membership| {
            let id = membership.id.ok_or_else(|| malformed("its membership has no log id"))?;
            Ok::<_, PeerError>((id.into(), membership.encoded))
        });
        Ok(Self {
            vote: vote(message.vote)?,
            last: message.last.map(Into::into),
            membership: membership.transpose()?,
            state_len,
        })
    }

    /// Returns the total length of the state in bytes.
    pub(crate) fn state_len(&self) -> usize {
        self.state_len
    }

    /// Creates a request from this head and the complete state.
    pub(crate) fn with_state(self, state: Bytes) -> PeerRequest {
        let Self { vote, last, membership, .. } = self;
        PeerRequest::Snapshot(SnapshotTransfer { vote, last, membership, state })
    }
}

/// Verifies the checksum of a snapshot chunk and returns the chunk's position in the snapshot's state.
///
/// # Errors
/// Returns an error if the chunk is corrupt or empty.
pub(crate) fn check_chunk(frame: &Arrived) -> Result<u64, PeerError> {
    let chunk = wire::Chunk::decode(frame.meta.clone())?;
    if frame.payload.is_empty() {
        return Err(malformed("an empty chunk"));
    }
    if crc32c::crc32c(&frame.payload) != chunk.crc {
        return Err(malformed("a chunk was damaged in transit"));
    }
    Ok(chunk.position)
}
