//! Reads and handles the requests received on one connection.
//!
//! Each request needs a slot and memory for its bytes. It holds the slot until its reply has been written, and
//! the memory until the request has been handled. If there is no free slot or not enough memory, this node
//! stops reading from the connection, so the peer eventually has to stop sending. When the connection closes,
//! its requests are dropped.

use std::sync::Arc;
use std::time::Duration;

use highwater_consensus::PeerRequest;
use highwater_types::{Incarnation, RaftGroupId};
use tokio::io::AsyncRead;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tokio::task::coop::unconstrained;
use tokio::time::Instant;

use super::append_queues::{AppendQueues, Pushed};
use super::snapshot_assembly::{FirstChunk, PartialSnapshots, SnapshotMemory};
use crate::codec::{Body, Decoded, decode_ping, decode_request, failure_frame, pong_frame, reply_frame};
use crate::error::PeerError;
use crate::frame::{Arrived, Correlation, Frame, FrameHeader, FrameKind};
use crate::frame_reader::FrameReader;
use crate::identity::PeerIdentity;
use crate::limits::PeerLimits;
use crate::request_handler::RequestHandler;
use crate::write_queue::{QueuedFrame, WriteQueue};

/// A complete request waiting to be handled.
pub(crate) struct InboundRequest {
    pub(crate) correlation: Correlation,
    /// Incarnation of the replica that the request is addressed to.
    pub(crate) to: Incarnation,
    pub(crate) group: RaftGroupId,
    /// Time at which the sender stops waiting for the reply.
    pub(crate) expires: Instant,
    /// Size of the request in memory, in bytes.
    pub(crate) bytes: usize,
    pub(crate) request: PeerRequest,
    pub(crate) slot: OwnedSemaphorePermit,
    pub(crate) memory: OwnedSemaphorePermit,
}

/// The requests received on one connection.
pub(crate) struct InboundRequests {
    shared: Arc<Shared>,
    tasks: JoinSet<()>,
    slots: Arc<Semaphore>,
    memory: Arc<Semaphore>,
    memory_bytes: usize,
    snapshots: PartialSnapshots,
}

impl InboundRequests {
    pub(crate) fn new(
        peer: PeerIdentity,
        handler: Arc<dyn RequestHandler>,
        limits: &PeerLimits,
        write_queue: Arc<WriteQueue>,
        snapshot_memory: SnapshotMemory,
    ) -> Self {
        let queues = AppendQueues::new(limits.group_requests, limits.group_bytes);
        let memory_bytes = limits.served_bytes.min(u32::MAX as usize);
        Self {
            shared: Arc::new(Shared { peer, handler, write_queue, queues }),
            tasks: JoinSet::new(),
            slots: Arc::new(Semaphore::new(limits.served_requests)),
            memory: Arc::new(Semaphore::new(memory_bytes)),
            memory_bytes,
            snapshots: PartialSnapshots::new(snapshot_memory),
        }
    }

    /// Reads and handles requests until the connection fails. Returns the error.
    pub(crate) async fn serve<R: AsyncRead + Unpin>(&mut self, reader: &mut FrameReader<R>) -> PeerError {
        loop {
            if let Err(error) = self.serve_one(reader).await {
                return error;
            }
        }
    }

    async fn serve_one<R: AsyncRead + Unpin>(&mut self, reader: &mut FrameReader<R>) -> Result<(), PeerError> {
        let header = reader.header().await?;
        self.reap()?;
        match header.kind {
            FrameKind::KeepAlive => drop(reader.rest(&header).await?),
            FrameKind::Ping => {
                let (slot, _memory) = self.admit(&header).await?;
                reader.resume();
                self.ping(&reader.rest(&header).await?, slot);
            }
            FrameKind::Request => {
                let (slot, memory) = self.admit(&header).await?;
                reader.resume();
                let frame = reader.rest(&header).await?;
                self.request(&frame, slot, memory);
            }
            FrameKind::Chunk => {
                let frame = reader.rest(&header).await?;
                match self.snapshots.chunk(&frame) {
                    Ok(Some(inbound)) => self.start(inbound),
                    Ok(None) => {}
                    Err((reason, slot)) => self.shared.refuse(frame.correlation, &reason, slot),
                }
            }
            FrameKind::Abandon => {
                let frame = reader.rest(&header).await?;
                self.snapshots.abandon(frame.correlation);
            }
            kind => {
                let (slot, _memory) = self.admit(&header).await?;
                reader.resume();
                let frame = reader.rest(&header).await?;
                let reason = format!("this version does not know frames of kind {}", kind.number());
                self.shared.refuse(frame.correlation, &reason, slot);
            }
        }
        Ok(())
    }

    /// Waits for a slot and for the memory needed by the request that starts with `header`.
    async fn admit(
        &self,
        header: &FrameHeader,
    ) -> Result<(OwnedSemaphorePermit, OwnedSemaphorePermit), PeerError> {
        let bytes = (header.meta_len + header.payload_len).min(self.memory_bytes);
        let count = u32::try_from(bytes).unwrap_or(u32::MAX);
        let permits = async {
            let slot = Arc::clone(&self.slots).acquire_owned().await.ok()?;
            Some((slot, Arc::clone(&self.memory).acquire_many_owned(count).await.ok()?))
        };
        // Tokio's task budget would split a burst of requests that should share a sync. Socket reads still use it.
        unconstrained(permits).await.ok_or(PeerError::Ended)
    }

    fn request(&mut self, frame: &Arrived, slot: OwnedSemaphorePermit, memory: OwnedSemaphorePermit) {
        let correlation = frame.correlation;
        let Decoded { to, group, deadline, body } = match decode_request(frame) {
            Ok(decoded) => decoded,
            Err(error) => return self.shared.refuse(correlation, &error.to_string(), slot),
        };
        let expires = Instant::now() + deadline.max(Duration::from_millis(1));
        match body {
            Body::Whole(request) => {
                let bytes = frame.meta.len() + frame.payload.len();
                self.start(InboundRequest { correlation, to, group, expires, bytes, request, slot, memory });
            }
            Body::First(head, first) => {
                let beginning = FirstChunk { correlation, to, group, expires, head, first };
                if let Err((reason, slot)) = self.snapshots.begin(beginning, slot) {
                    self.shared.refuse(correlation, &reason, slot);
                }
            }
        }
    }

    /// Responds to a ping immediately, without spawning a task.
    fn ping(&self, frame: &Arrived, slot: OwnedSemaphorePermit) {
        let (shared, correlation) = (&self.shared, frame.correlation);
        match decode_ping(frame).map(|ping| shared.handler.receive_ping(&shared.peer, ping)) {
            Ok(Ok(pong)) => shared.send(correlation, pong_frame(correlation, pong), slot),
            Ok(Err(refused)) => shared.refuse(correlation, &refused.to_string(), slot),
            Err(error) => shared.refuse(correlation, &error.to_string(), slot),
        }
    }

    fn start(&mut self, inbound: InboundRequest) {
        let shared = Arc::clone(&self.shared);
        if !matches!(inbound.request, PeerRequest::AppendEntries(_)) {
            self.tasks.spawn(async move { shared.handle(inbound).await });
            return;
        }
        match self.shared.queues.push(inbound) {
            Pushed::First(inbound) => {
                self.tasks.spawn(async move { shared.handle_in_order(inbound).await });
            }
            Pushed::Waits => {}
            Pushed::Full(inbound) => {
                let reason = "the queue of appends to the group is full";
                self.shared.refuse(inbound.correlation, reason, inbound.slot);
            }
        }
    }

    /// Returns an error if a handler has panicked. The connection is then closed. Otherwise, the request would
    /// never get a reply, and later appends to the same group would wait forever.
    fn reap(&mut self) -> Result<(), PeerError> {
        while let Some(ended) = self.tasks.try_join_next() {
            ended.map_err(|_| PeerError::HandlerPanicked)?;
        }
        Ok(())
    }
}

/// State shared by the tasks of one connection.
struct Shared {
    peer: PeerIdentity,
    handler: Arc<dyn RequestHandler>,
    write_queue: Arc<WriteQueue>,
    queues: AppendQueues,
}

impl Shared {
    async fn handle_in_order(&self, first: InboundRequest) {
        let group = first.group;
        let mut next = Some(first);
        while let Some(inbound) = next {
            self.handle(inbound).await;
            next = self.queues.next(group);
        }
    }

    /// Handles a request, unless the sender has stopped waiting for the reply.
    async fn handle(&self, inbound: InboundRequest) {
        let InboundRequest { correlation, to, group, expires, request, slot, memory, .. } = inbound;
        if expires <= Instant::now() {
            return;
        }
        let received = self.handler.receive(&self.peer, to, group, request);
        let Ok(result) = tokio::time::timeout_at(expires, received).await else { return };
        drop(memory);
        match result {
            Ok(reply) => self.send(correlation, reply_frame(correlation, &reply), slot),
            Err(refused) => self.refuse(correlation, &refused.to_string(), slot),
        }
    }

    fn refuse(&self, correlation: Correlation, reason: &str, slot: OwnedSemaphorePermit) {
        self.send(correlation, failure_frame(correlation, reason), slot);
    }

    fn send(&self, correlation: Correlation, frame: Result<Frame, PeerError>, slot: OwnedSemaphorePermit) {
        match frame {
            Ok(frame) => {
                let permit = Some(slot);
                self.write_queue.push(QueuedFrame { frame, correlation, wanted: None, written: None, permit });
            }
            Err(error) => tracing::error!(peer = %self.peer.node, %error, "a reply cannot be sent"),
        }
    }
}
