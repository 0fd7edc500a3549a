//! Lets the retry of a rejection wait for the attempt that its client has given up. The lease lasts until the dead letter is
//! stored, so both attempts would store one.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_types::{Offset, TopicId};
use parking_lot::Mutex;
use tokio::sync::Notify;

type MessageId = (TopicId, Offset);

/// The messages that this node is rejecting.
#[derive(Default)]
pub(crate) struct Rejections {
    running: Mutex<BTreeSet<MessageId>>,
    ended: Notify,
}

/// The right to reject some messages.
pub(super) struct Rejection {
    all: Arc<Rejections>,
    messages: BTreeSet<MessageId>,
}

impl Rejections {
    /// Waits until no other call rejects one of the messages. Cancel-safe.
    pub(super) async fn begin(self: &Arc<Self>, messages: BTreeSet<MessageId>) -> Rejection {
        loop {
            let ended = self.ended.notified();
            {
                let mut running = self.running.lock();
                if running.is_disjoint(&messages) {
                    running.extend(&messages);
                    return Rejection { all: Arc::clone(self), messages };
                }
            }
            ended.await;
        }
    }
}

impl Drop for Rejection {
    fn drop(&mut self) {
        let mut running = self.all.running.lock();
        for message in &self.messages {
            assert!(running.remove(message), "only its rejection removes {message:?}");
        }
        self.all.ended.notify_waiters();
    }
}
