//! Limits the number of connections. At the limit, a new connection replaces that of a stranger. If there is none, the
//! new connection is closed immediately.

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_util::{Stream, StreamExt as _};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;

use crate::connection::{ClientStream, Connection};
use crate::strangers::Strangers;

/// Maximum time to wait for a closed connection to free its slot. Meanwhile, the listener accepts no other connection.
const SLOT_WAIT: Duration = Duration::from_millis(100);

/// Connection slots of one listener. Clones share the slots.
#[derive(Debug, Clone)]
pub struct Slots {
    free: Arc<Semaphore>,
    max: usize,
    refused: Arc<AtomicU64>,
    strangers: Strangers,
}

impl Slots {
    /// Creates slots that are all free.
    pub fn new(connections_max: usize) -> Self {
        let max = connections_max.min(Semaphore::MAX_PERMITS);
        Self {
            free: Arc::new(Semaphore::new(max)),
            max,
            refused: Arc::default(),
            strangers: Strangers::default(),
        }
    }

    /// Returns the connections whose clients might be strangers.
    pub fn strangers(&self) -> Strangers {
        self.strangers.clone()
    }

    async fn take(&self) -> Option<OwnedSemaphorePermit> {
        let mut slot = Arc::clone(&self.free).try_acquire_owned().ok();
        if slot.is_none() && self.strangers.close_oldest() {
            let freed = tokio::time::timeout(SLOT_WAIT, Arc::clone(&self.free).acquire_owned()).await;
            slot = freed.ok().and_then(Result::ok);
        }
        if slot.is_none() {
            self.refused.fetch_add(1, Relaxed);
        }
        slot
    }

    /// Returns the number of open connections.
    pub fn taken(&self) -> u64 {
        self.max.saturating_sub(self.free.available_permits()) as u64
    }

    /// Returns the maximum number of connections.
    pub fn max(&self) -> u64 {
        self.max as u64
    }

    /// Returns the number of connections rejected because all slots were taken.
    pub fn refused(&self) -> u64 {
        self.refused.load(Relaxed)
    }
}

/// Limits the number of connections by giving each one a slot. If no slot can be freed for a new connection, closes it
/// immediately, so that the client does not have to wait for a timeout. Cancelling `cut` closes all connections.
pub fn limited<IO: ClientStream>(
    incoming: impl Stream<Item = io::Result<IO>> + Send,
    slots: Slots,
    cut: CancellationToken,
) -> impl Stream<Item = io::Result<Connection<IO>>> + Send {
    incoming.filter_map(move |accepted| {
        let (slots, cut) = (slots.clone(), cut.clone());
        async move {
            let io = match accepted {
                Ok(io) => io,
                Err(error) => return Some(Err(error)),
            };
            let Some(slot) = slots.take().await else {
                let (peer, connections_max) = (io.peer(), slots.max);
                tracing::warn!(?peer, connections_max, "too many connections, closing the newest");
                return None;
            };
            Some(Ok(Connection::new(io, slot, cut.child_token())))
        }
    })
}

#[cfg(test)]
mod tests {
    use futures_util::stream;

    use super::*;

    #[tokio::test]
    async fn the_connection_beyond_the_limit_is_closed_and_a_freed_slot_is_given_again() {
        let streams = (0..3).map(|_| Ok(tokio::io::duplex(8).0));
        let slots = Slots::new(1);
        let mut incoming =
            std::pin::pin!(limited(stream::iter(streams), slots.clone(), CancellationToken::new()));
        let first = incoming.next().await.expect("one").expect("whole");
        drop(first);
        let _second = incoming.next().await.expect("the slot is free again").expect("whole");
        assert!(incoming.next().await.is_none(), "the third found no slot");
        assert_eq!((slots.taken(), slots.refused()), (1, 1));
    }
}
