//! Sends requests to one node on one lane.
//!
//! The first call opens a connection. When the connection closes, all pending calls fail. Subsequent calls
//! fail immediately until the backoff expires. The first call after that opens a new connection.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use highwater_consensus::{PeerRequest, TransportError};
use highwater_types::{Backoff, NodeId, Random};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::connection;
use super::log_reachability::Reachability;
use super::pending_call::{CallOutcome, PendingCall};
use crate::codec::{StateSender, encode_request};
use crate::dialer::Dialer;
use crate::error::PeerError;
use crate::frame::{Correlation, Frame, FrameKind};
use crate::identity::{PeerIdentity, PeerOptions};
use crate::lane::Lane;
use crate::request::{Reply, Request};
use crate::write_queue::{QueuedFrame, WriteQueue};

/// State shared by all links of this node.
pub(super) struct Context {
    pub(super) options: PeerOptions,
    pub(super) dialer: Arc<dyn Dialer>,
    pub(super) random: Arc<dyn Random>,
}

/// Sends requests to one node on one lane.
pub(super) struct Link {
    pub(super) to: NodeId,
    pub(super) lane: Lane,
    pub(super) address: Arc<str>,
    pub(super) context: Arc<Context>,
    pub(super) write_queue: WriteQueue,
    /// Canceled when the link is closed.
    pub(super) closed: CancellationToken,
    reachability: Arc<Reachability>,
    state: Mutex<State>,
    last_correlation: AtomicU64,
    /// Held while a snapshot is sent in chunks, so that only one such snapshot is sent at a time.
    chunked: Semaphore,
}

struct State {
    phase: Phase,
    /// When the link last became connected, or ceased to be.
    since: Instant,
    backoff: Backoff,
    calls: BTreeMap<Correlation, oneshot::Sender<CallOutcome>>,
}

enum Phase {
    /// No connection is open, because no call has needed one yet.
    Idle,
    Connecting,
    Connected(PeerIdentity),
    /// The last connection attempt failed, or the connection was closed. New calls fail until the backoff ends
    /// or another lane connects.
    BackingOff {
        until: Instant,
        reason: String,
        /// Number of successful connections to the node, on all lanes, at the time of the failure.
        connections: u64,
    },
    /// The node's address was removed or changed, or this node is shutting down.
    Closed,
}

impl Link {
    pub(super) fn new(
        context: Arc<Context>,
        to: NodeId,
        lane: Lane,
        address: Arc<str>,
        reachability: Arc<Reachability>,
    ) -> Arc<Self> {
        let limits = &context.options.limits;
        let backoff = Backoff::new(limits.redial_min, limits.redial_max(lane), Arc::clone(&context.random));
        Arc::new(Self {
            to,
            lane,
            address,
            context,
            write_queue: WriteQueue::default(),
            closed: CancellationToken::new(),
            reachability,
            state: Mutex::new(State {
                phase: Phase::Idle,
                since: Instant::now(),
                backoff,
                calls: BTreeMap::new(),
            }),
            last_correlation: AtomicU64::new(0),
            chunked: Semaphore::new(1),
        })
    }

    /// Sends a request and waits up to `deadline` for the reply.
    pub(super) async fn call(
        self: &Arc<Self>,
        request: Request,
        deadline: Duration,
    ) -> Result<Reply, TransportError> {
        match tokio::time::timeout(deadline, self.exchange(request, deadline)).await {
            Ok(outcome) => outcome.into_result(self.to),
            Err(_) => Err(TransportError::Timeout { node: self.to, waited_ms: deadline.as_millis() }),
        }
    }

    /// Returns the peer's identity if a connection is open.
    pub(super) fn peer(&self) -> Option<PeerIdentity> {
        match self.state.lock().phase {
            Phase::Connected(peer) => Some(peer),
            _ => None,
        }
    }

    /// Returns for how long the current connection has been open.
    pub(super) fn up_for(&self) -> Duration {
        let state = self.state.lock();
        if matches!(state.phase, Phase::Connected(_)) { state.since.elapsed() } else { Duration::ZERO }
    }

    /// If the link was needed but has no connection, tries again to open one, and returns for how long it has had none.
    pub(super) fn redial(self: &Arc<Self>) -> Duration {
        let mut state = self.state.lock();
        if matches!(state.phase, Phase::Idle | Phase::Connected(_)) {
            return Duration::ZERO;
        }
        // A later call gets past the backoff.
        let _ = self.dial(&mut state);
        state.since.elapsed()
    }

    /// Closes the connection. All pending and future calls fail.
    pub(super) fn close(&self) {
        self.state.lock().phase = Phase::Closed;
        self.closed.cancel();
    }

    async fn exchange(self: &Arc<Self>, request: Request, deadline: Duration) -> CallOutcome {
        let started = Instant::now();
        let chunk_bytes = self.context.options.limits.chunk_bytes;
        let is_chunked = matches!(
            &request,
            Request::Replica { request: PeerRequest::Snapshot(transfer), .. }
                if transfer.state.len() > chunk_bytes
        );
        let turn = if is_chunked { self.chunked.acquire().await.ok() } else { None };
        let deadline = deadline.saturating_sub(started.elapsed()).max(Duration::from_millis(1));

        let correlation = Correlation(self.last_correlation.fetch_add(1, Ordering::Relaxed) + 1);
        let encoded = encode_request(correlation, deadline, request, chunk_bytes);
        let fits = |frame: &Frame| self.lane.frame_limits().check_lens(frame.meta_len(), frame.payload_len());
        let (frame, rest) = match encoded.and_then(|(frame, rest)| fits(&frame).map(|()| (frame, rest))) {
            Ok(encoded) => encoded,
            Err(error) => return CallOutcome::NotSent(format!("the request cannot be sent: {error}")),
        };
        let (mut call, written) = match self.submit(correlation, frame, rest.is_some()) {
            Ok(submitted) => submitted,
            Err(reason) => return CallOutcome::NotSent(reason),
        };
        if let Some((rest, written)) = rest.zip(written)
            && let Some(early) = self.send_state(&mut call, rest, written).await
        {
            return early;
        }
        drop(turn);
        call.outcome().await
    }

    /// Queues the first frame of a call. Opens a connection if none is open and no backoff is in effect.
    fn submit(
        self: &Arc<Self>,
        correlation: Correlation,
        frame: Frame,
        is_unfinished: bool,
    ) -> Result<(PendingCall<'_>, Option<oneshot::Receiver<()>>), String> {
        let limits = &self.context.options.limits;
        let interest = Arc::new(());
        let (answer, outcome) = oneshot::channel();
        let (written, is_written) = is_unfinished.then(oneshot::channel).unzip();
        let mut state = self.state.lock();
        self.dial(&mut state)?;
        if state.calls.len() >= limits.requests {
            return Err(format!("{} requests to it already wait for a reply", limits.requests));
        }
        let wanted = Some(Arc::downgrade(&interest));
        let queued = QueuedFrame { frame, correlation, wanted, written, permit: None };
        let bytes_max = limits.queue_bytes(self.lane);
        if !self.write_queue.try_push(queued, bytes_max) {
            return Err(format!("{bytes_max} bytes already wait to be sent to it"));
        }
        state.calls.insert(correlation, answer);
        drop(state);
        Ok((PendingCall { link: self, correlation, outcome, interest, is_unfinished }, is_written))
    }

    /// Opens a connection if none is open. Returns the last failure while a backoff is in effect.
    fn dial(self: &Arc<Self>, state: &mut State) -> Result<(), String> {
        if matches!(state.phase, Phase::Idle) {
            state.since = Instant::now();
        }
        match &state.phase {
            Phase::Connecting | Phase::Connected(_) => {}
            Phase::Closed => return Err("its address was removed or changed".to_owned()),
            Phase::BackingOff { until, reason, connections }
                if Instant::now() < *until && *connections == self.reachability.connections() =>
            {
                return Err(reason.clone());
            }
            Phase::Idle | Phase::BackingOff { .. } => {
                state.phase = Phase::Connecting;
                tokio::spawn(connection::run(Arc::clone(self)));
            }
        }
        Ok(())
    }

    /// Sends the remaining state of a snapshot in chunks. Each chunk is queued only after the previous one
    /// has been written, so that other requests can be sent in between. Returns the outcome if the call ends
    /// before the whole state has been sent.
    async fn send_state(
        &self,
        call: &mut PendingCall<'_>,
        mut rest: StateSender,
        mut written: oneshot::Receiver<()>,
    ) -> Option<CallOutcome> {
        loop {
            tokio::select! {
                biased;
                outcome = &mut call.outcome => return Some(outcome.unwrap_or_else(|_| CallOutcome::gone())),
                is_written = &mut written => match is_written {
                    Ok(()) => {}
                    Err(_) => return None,
                },
            }
            let frame = match rest.next_frame() {
                Ok(Some(frame)) => frame,
                Ok(None) => {
                    call.is_unfinished = false;
                    return None;
                }
                Err(error) => return Some(CallOutcome::Broke(error.to_string())),
            };
            let (sender, receiver) = oneshot::channel();
            written = receiver;
            let state = self.state.lock();
            // If the connection has closed in the meantime, the call has already failed and needs no more
            // chunks.
            if state.calls.contains_key(&call.correlation) {
                let wanted = Some(Arc::downgrade(&call.interest));
                let (correlation, written) = (call.correlation, Some(sender));
                self.write_queue.push(QueuedFrame { frame, correlation, wanted, written, permit: None });
            }
        }
    }

    /// Marks the link as connected.
    pub(super) fn connected(&self, peer: PeerIdentity) {
        let mut state = self.state.lock();
        if matches!(state.phase, Phase::Connecting) {
            (state.phase, state.since) = (Phase::Connected(peer), Instant::now());
            drop(state);
            self.reachability.connected(self.to, &self.address);
        }
    }

    /// Resets the backoff. Called when the peer has sent its first frame.
    pub(super) fn heard(&self) {
        self.state.lock().backoff.reset();
    }

    /// Delivers the outcome of a call, unless the call has been dropped.
    pub(super) fn answered(&self, correlation: Correlation, outcome: CallOutcome) {
        let call = self.state.lock().calls.remove(&correlation);
        if let Some(call) = call {
            drop(call.send(outcome));
        }
    }

    /// Handles a closed connection or a failed connection attempt. All pending calls fail.
    pub(super) fn ended(&self, error: &PeerError) {
        let mut state = self.state.lock();
        if matches!(state.phase, Phase::Connected(_)) {
            state.since = Instant::now();
        }
        if !matches!(state.phase, Phase::Closed) {
            let State { backoff, .. } = &mut *state;
            let wait = if error.is_lasting() { backoff.longest_wait() } else { backoff.next_wait() };
            let (until, reason) = (Instant::now() + wait, error.to_string());
            state.phase = Phase::BackingOff { until, reason, connections: self.reachability.connections() };
            self.reachability.failed(self.to, &self.address, error);
        }
        for correlation in self.write_queue.clear() {
            if let Some(call) = state.calls.remove(&correlation) {
                drop(call.send(CallOutcome::NotSent(error.to_string())));
            }
        }
        for (_, call) in std::mem::take(&mut state.calls) {
            drop(call.send(CallOutcome::Broke(error.to_string())));
        }
    }

    /// Removes a dropped call. If the peer still expects chunks of the request, cancels the request.
    pub(super) fn forget(&self, correlation: Correlation, is_unfinished: bool) {
        let mut state = self.state.lock();
        let was_waiting = state.calls.remove(&correlation).is_some();
        if was_waiting
            && is_unfinished
            && let Ok(frame) = Frame::new(FrameKind::Abandon, correlation, &(), Vec::new())
        {
            self.write_queue.push(QueuedFrame::plain(frame));
        }
    }
}
