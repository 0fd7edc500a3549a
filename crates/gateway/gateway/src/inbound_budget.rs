//! Node-wide memory budget for messages being received.
//!
//! The node reserves memory for a whole message before it buffers the first byte. After that, the message waits
//! only for its sender, so messages cannot deadlock. If the sender pauses in the middle of the message, the
//! memory remains reserved. When another message needs memory, stalled messages are evicted: their requests
//! fail, and their memory is released.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker::{ByteBudget, BytesPermit, Shortage};
use highwater_types::limits;
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Interval at which stalled messages are evicted while another message is waiting for memory.
const EVICTION_INTERVAL: Duration = Duration::from_millis(100);

/// Inbound budget of the node. Clones share it.
#[derive(Debug, Clone)]
pub struct InboundBudget {
    bytes: ByteBudget,
    shortage: Arc<Shortage>,
    pending: Arc<Mutex<PendingMessages>>,
}

/// Messages whose senders have paused.
#[derive(Debug, Default)]
struct PendingMessages {
    next_key: u64,
    waiting: BTreeMap<u64, Pause>,
}

#[derive(Debug)]
struct Pause {
    bytes: usize,
    since: Instant,
    due: Instant,
    evicted: CancellationToken,
}

impl Pause {
    /// Returns whether the message is stalled: either its sender has been silent for too long, or its deadline
    /// has passed.
    fn is_stalled(&self, now: Instant) -> bool {
        now >= self.due || now.duration_since(self.since) >= Duration::from_millis(limits::INBOUND_STALL_MS)
    }
}

/// Error returned if no memory becomes available for a message within [`limits::INBOUND_WAIT_MS`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NoRoom;

impl InboundBudget {
    /// Creates a budget of `capacity` bytes.
    pub fn new(capacity: usize) -> Self {
        Self { bytes: ByteBudget::new(capacity), shortage: Arc::default(), pending: Arc::default() }
    }

    /// Returns the underlying byte budget, for metrics.
    pub fn bytes(&self) -> &ByteBudget {
        &self.bytes
    }

    /// Returns the size of the whole budget.
    pub fn capacity_bytes(&self) -> usize {
        self.bytes.capacity_bytes()
    }

    /// Returns the record of long waits and evictions.
    pub fn shortage(&self) -> &Shortage {
        &self.shortage
    }

    /// Reserves memory if it is free now. Evicts nothing.
    pub fn try_acquire(&self, bytes: usize) -> Option<BytesPermit> {
        self.bytes.try_acquire(bytes)
    }

    /// Reserves memory. Waiting calls get their memory in order, and evict stalled messages while they wait.
    pub async fn acquire(&self, bytes: usize) -> Result<BytesPermit, NoRoom> {
        // Finds no memory as long as another call is waiting for some.
        if let Some(permit) = self.bytes.try_acquire(bytes) {
            return Ok(permit);
        }
        let since = Instant::now();
        let deadline = since + Duration::from_millis(limits::INBOUND_WAIT_MS);
        let mut acquired = std::pin::pin!(self.bytes.acquire(bytes));
        loop {
            self.evict_stalled(bytes);
            tokio::select! {
                biased;
                permit = &mut acquired => return Ok(permit),
                () = tokio::time::sleep(EVICTION_INTERVAL) => {}
            }
            self.shortage.note_wait(since);
            if Instant::now() >= deadline {
                return Err(NoRoom);
            }
        }
    }

    /// Evicts stalled messages until at least `bytes` bytes have been released. Starts with the message whose
    /// sender has been silent the longest.
    fn evict_stalled(&self, bytes: usize) {
        let now = Instant::now();
        let mut pending = self.pending.lock();
        let waiting = pending.waiting.iter();
        let mut stalled: Vec<_> = waiting
            .filter(|(_, waiting)| waiting.is_stalled(now))
            .map(|(key, waiting)| (waiting.since, *key))
            .collect();
        stalled.sort_unstable();
        let mut room = 0;
        for (_, key) in stalled {
            if room >= bytes {
                return;
            }
            if let Some(waiting) = pending.waiting.remove(&key) {
                room += waiting.bytes;
                waiting.evicted.cancel();
                self.shortage.note();
            }
        }
    }

    /// Registers a message of `bytes` bytes whose sender has paused. The complete message must be received by
    /// `due`.
    pub fn wait_for_sender(&self, bytes: usize, due: Instant) -> PendingMessage {
        let evicted = CancellationToken::new();
        let mut pending = self.pending.lock();
        let key = pending.next_key;
        pending.next_key += 1;
        let waiting = Pause { bytes, since: Instant::now(), due, evicted: evicted.clone() };
        pending.waiting.insert(key, waiting);
        PendingMessage { key, evicted, pending: Arc::clone(&self.pending) }
    }
}

/// Registration of a message whose sender has paused. Drop this value as soon as more bytes of the message are
/// received.
#[derive(Debug)]
pub struct PendingMessage {
    key: u64,
    evicted: CancellationToken,
    pending: Arc<Mutex<PendingMessages>>,
}

impl PendingMessage {
    /// Returns a token that is cancelled when the message is evicted.
    pub fn evicted(&self) -> CancellationToken {
        self.evicted.clone()
    }
}

impl Drop for PendingMessage {
    fn drop(&mut self) {
        self.pending.lock().waiting.remove(&self.key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn far() -> Instant {
        Instant::now() + Duration::from_secs(3600)
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_message_of_a_silent_sender_is_evicted() {
        let budget = InboundBudget::new(100);
        let silent = budget.try_acquire(50).expect("free");
        let active = budget.try_acquire(50).expect("free");
        let silence = budget.wait_for_sender(50, far());
        let evicted = silence.evicted();
        let evicted = tokio::spawn(async move {
            evicted.cancelled().await;
            drop((silent, silence));
        });
        let sends = budget.clone();
        let sender = tokio::spawn(async move {
            loop {
                let reception = sends.wait_for_sender(50, far());
                tokio::time::sleep(Duration::from_millis(limits::INBOUND_STALL_MS / 2)).await;
                assert!(!reception.evicted().is_cancelled(), "an active sender lost its share");
            }
        });
        let room = budget.acquire(40).await.expect("room is made");
        assert!(evicted.is_finished() && !sender.is_finished());
        sender.abort();
        drop((active, room));
    }

    #[tokio::test(start_paused = true)]
    async fn an_overdue_message_is_evicted_although_its_sender_is_active() {
        let budget = InboundBudget::new(10);
        let _held = budget.try_acquire(10).expect("free");
        let slow = budget.wait_for_sender(10, Instant::now());
        assert_eq!(budget.acquire(1).await.err(), Some(NoRoom), "it does not react");
        assert!(slow.evicted().is_cancelled());
    }

    #[tokio::test(start_paused = true)]
    async fn a_message_without_room_fails_after_the_wait_limit() {
        let budget = InboundBudget::new(10);
        let _held = budget.try_acquire(10).expect("free");
        assert_eq!(budget.acquire(1).await.err(), Some(NoRoom));
    }
}
