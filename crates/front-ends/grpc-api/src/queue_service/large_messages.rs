//! Decides when a consumer with an unknown message limit gets a message that may break its stream.
//!
//! A broken stream counts a delivery for every message that the client holds. Such a message therefore waits for the
//! outcomes of the earlier ones, and later ones wait for its outcome. Both waits are bounded, because a client may
//! collect several messages before it finishes any.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_gateway::MessageLimit;
use highwater_queues::return_delay;
use tokio::time::Instant;

/// The large messages of one stream. `M` is a message that is ready to be sent.
pub(super) struct LargeMessages<M> {
    /// Grows when an outcome proves that the client has received a larger message.
    safe_bytes: usize,
    waiting: Option<(M, Measured)>,
    /// Large messages without an outcome, by delivery id.
    sent: BTreeMap<u64, Measured>,
    /// When a message was last sent or held back, or the client reported an outcome.
    active_at: Instant,
    /// The delivery for whose outcome later messages wait.
    awaited: Option<u64>,
}

/// The size of a message, and what else is needed to name and delay it.
#[derive(Clone, Copy)]
pub(super) struct Measured {
    pub(super) offset: i64,
    /// Size of the whole response.
    pub(super) bytes: usize,
    pub(super) returns: u32,
}

impl Measured {
    /// Returns the delay after a failed delivery, and the longest wait for a silent client.
    pub(super) fn backoff(self) -> Duration {
        return_delay::too_large(self.returns)
    }
}

impl<M> LargeMessages<M> {
    pub(super) fn new(limit: MessageLimit) -> Self {
        let (safe_bytes, active_at) = (limit.safe_bytes(), Instant::now());
        Self { safe_bytes, waiting: None, sent: BTreeMap::new(), active_at, awaited: None }
    }

    /// Returns whether the message may break the stream.
    pub(super) fn is_large(&self, measured: Measured) -> bool {
        measured.bytes > self.safe_bytes
    }

    /// Keeps a message until [`Self::unblock`].
    pub(super) fn hold_back(&mut self, message: M, measured: Measured) {
        assert!(self.waiting.is_none(), "a blocked stream has taken a message");
        self.waiting = Some((message, measured));
        self.active_at = Instant::now();
    }

    /// Returns the time until which no further message may be taken, unless outcomes arrive.
    pub(super) fn blocked_until(&self) -> Option<Instant> {
        let measured = match &self.waiting {
            Some((_, measured)) => measured,
            None => self.sent.get(&self.awaited?)?,
        };
        Some(self.active_at + measured.backoff())
    }

    /// Ends the wait. Returns the message that was held back.
    pub(super) fn unblock(&mut self) -> Option<(M, Measured)> {
        self.awaited = None;
        self.waiting.take()
    }

    pub(super) fn note_sent(&mut self, id: u64, measured: Measured) {
        self.active_at = Instant::now();
        if self.is_large(measured) {
            self.sent.insert(id, measured);
            self.awaited = Some(id);
        }
    }

    pub(super) fn note_outcome(&mut self, id: u64) {
        self.active_at = Instant::now();
        if let Some(received) = self.sent.remove(&id) {
            self.safe_bytes = self.safe_bytes.max(received.bytes);
        }
    }

    /// Removes the deliveries that may have broken the stream.
    pub(super) fn take_suspects(&mut self) -> BTreeMap<u64, Measured> {
        std::mem::take(&mut self.sent)
    }
}
