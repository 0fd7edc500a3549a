//! Assembles snapshots from chunks. All connections share one memory limit.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use highwater_types::{Incarnation, RaftGroupId};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use super::inbound_requests::InboundRequest;
use crate::codec::{SnapshotHead, check_chunk};
use crate::frame::{Arrived, Correlation};

/// Maximum number of incomplete snapshots per connection. A peer sends only one snapshot at a time, but it
/// might have abandoned earlier ones.
const PARTIAL_MAX: usize = 4;

/// Memory for snapshots being received, shared by all connections.
#[derive(Clone)]
pub(crate) struct SnapshotMemory {
    memory: Arc<Semaphore>,
    bytes: usize,
}

impl SnapshotMemory {
    pub(crate) fn new(bytes: usize) -> Self {
        let bytes = bytes.min(u32::MAX as usize);
        Self { memory: Arc::new(Semaphore::new(bytes)), bytes }
    }

    fn take(&self, bytes: usize) -> Result<OwnedSemaphorePermit, String> {
        let count = u32::try_from(bytes).ok().filter(|_| bytes <= self.bytes);
        let count = count.ok_or_else(|| {
            format!("a snapshot of {bytes} bytes is too large; at most {} are accepted", self.bytes)
        })?;
        let taken = Arc::clone(&self.memory).try_acquire_many_owned(count);
        taken.map_err(|_| {
            format!("there is no memory for a snapshot of {bytes} bytes now, because others are being received")
        })
    }
}

/// Incomplete snapshots on one connection.
pub(crate) struct PartialSnapshots {
    partial: BTreeMap<Correlation, PartialSnapshot>,
    memory: SnapshotMemory,
}

/// First frame of a snapshot.
pub(crate) struct FirstChunk {
    pub(crate) correlation: Correlation,
    pub(crate) to: Incarnation,
    pub(crate) group: RaftGroupId,
    pub(crate) expires: Instant,
    pub(crate) head: SnapshotHead,
    pub(crate) first: Bytes,
}

struct PartialSnapshot {
    to: Incarnation,
    group: RaftGroupId,
    expires: Instant,
    head: SnapshotHead,
    state: BytesMut,
    /// Slot of the request, held until the reply has been written.
    slot: OwnedSemaphorePermit,
    memory: OwnedSemaphorePermit,
}

/// Reason for rejecting a snapshot, and the slot of its request. The slot is released once the rejection has
/// been sent.
pub(crate) type Failed = (String, OwnedSemaphorePermit);

impl PartialSnapshots {
    pub(crate) fn new(memory: SnapshotMemory) -> Self {
        Self { partial: BTreeMap::new(), memory }
    }

    /// Starts assembling a snapshot. Drops incomplete snapshots whose senders have stopped waiting.
    pub(crate) fn begin(&mut self, beginning: FirstChunk, slot: OwnedSemaphorePermit) -> Result<(), Failed> {
        let now = Instant::now();
        self.partial.retain(|_, partial| partial.expires > now);
        if self.partial.len() >= PARTIAL_MAX {
            return Err((
                format!("{PARTIAL_MAX} snapshots are already being received on this connection"),
                slot,
            ));
        }
        let FirstChunk { correlation, to, group, expires, head, first } = beginning;
        let memory = match self.memory.take(head.state_len()) {
            Ok(memory) => memory,
            Err(reason) => return Err((reason, slot)),
        };
        let mut state = BytesMut::with_capacity(head.state_len());
        state.extend_from_slice(&first);
        self.partial.insert(correlation, PartialSnapshot { to, group, expires, head, state, slot, memory });
        Ok(())
    }

    /// Adds a chunk. Returns the request once its snapshot is complete. Ignores chunks of rejected or
    /// abandoned snapshots.
    pub(crate) fn chunk(&mut self, frame: &Arrived) -> Result<Option<InboundRequest>, Failed> {
        let Some(mut partial) = self.partial.remove(&frame.correlation) else { return Ok(None) };
        let problem = match check_chunk(frame) {
            Err(error) => Some(error.to_string()),
            Ok(position) if position != partial.state.len() as u64 => {
                Some(format!("a chunk for position {position} arrived at position {}", partial.state.len()))
            }
            Ok(_) if frame.payload.len() > partial.head.state_len() - partial.state.len() => {
                Some("a chunk extends beyond the end of the state".to_owned())
            }
            Ok(_) => None,
        };
        if let Some(problem) = problem {
            return Err((problem, partial.slot));
        }
        partial.state.extend_from_slice(&frame.payload);
        if partial.state.len() < partial.head.state_len() {
            self.partial.insert(frame.correlation, partial);
            return Ok(None);
        }
        let PartialSnapshot { to, group, expires, head, state, slot, memory } = partial;
        Ok(Some(InboundRequest {
            correlation: frame.correlation,
            to,
            group,
            expires,
            bytes: state.len(),
            request: head.with_state(state.freeze()),
            slot,
            memory,
        }))
    }

    /// Drops a snapshot that its sender has abandoned.
    pub(crate) fn abandon(&mut self, correlation: Correlation) {
        self.partial.remove(&correlation);
    }
}
