//! Blocks a connection while a full disk keeps some of its messages from being stored, like RabbitMQ's disk alarm.
//!
//! The node tells the client, keeps the messages in memory, and reads no further ones. Connections that only consume are
//! never blocked, so they can make room.

use std::sync::Arc;

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// Whether a connection is blocked. Shared by the connection and its channels.
pub struct Blocking {
    /// Tells the client that it is blocked (`true`), or no longer is.
    notify: Box<dyn Fn(bool) + Send + Sync>,
    /// Number of [`Blocked`] values.
    waiting: watch::Sender<usize>,
    /// Cancelled when the client can no longer be told anything. Its messages then wait no longer.
    pub lost: CancellationToken,
}

/// Keeps a connection blocked until it is dropped.
pub(crate) struct Blocked(Arc<Blocking>);

impl Blocking {
    /// `notify` is called with true when the client becomes blocked, and with false when it may continue.
    pub fn new(notify: impl Fn(bool) + Send + Sync + 'static) -> Arc<Self> {
        Arc::new(Self {
            notify: Box::new(notify),
            waiting: watch::Sender::new(0),
            lost: CancellationToken::new(),
        })
    }

    pub(crate) fn block(self: &Arc<Self>) -> Blocked {
        self.waiting.send_modify(|waiting| {
            *waiting += 1;
            if *waiting == 1 {
                (self.notify)(true);
            }
        });
        Blocked(Arc::clone(self))
    }

    /// Waits until the connection is not blocked. Cancel-safe.
    pub async fn unblocked(&self) {
        if *self.waiting.borrow() > 0 {
            // Cannot fail, because this value contains the sender.
            let _ = self.waiting.subscribe().wait_for(|waiting| *waiting == 0).await;
        }
    }
}

impl Drop for Blocked {
    fn drop(&mut self) {
        let Blocking { notify, waiting, lost } = &*self.0;
        waiting.send_modify(|waiting| {
            *waiting -= 1;
            if *waiting == 0 && !lost.is_cancelled() {
                notify(false);
            }
        });
    }
}
