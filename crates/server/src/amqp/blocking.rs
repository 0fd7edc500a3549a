//! Blocks a connection while a full disk keeps some of its messages from being stored, like RabbitMQ's disk alarm.
//!
//! The node tells the client, keeps the messages in memory, and reads no further ones. Connections that only consume are
//! never blocked, so they can make room.

use std::sync::Arc;

use highwater_amqp::ChannelNumber;
use highwater_amqp::methods::{ConnectionBlocked, ConnectionUnblocked};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::outbox::Outbox;

/// The reason that RabbitMQ gives. Some programs compare it.
const REASON: &str = "low on disk";

/// Whether a connection is blocked. Shared by the connection and its channels.
pub(super) struct Blocking {
    /// `None` if the client does not understand the notifications.
    outbox: Option<Outbox>,
    /// Number of [`Blocked`] values.
    waiting: watch::Sender<usize>,
    /// Cancelled when the client can no longer be told anything. Its messages then wait no longer.
    pub(super) lost: CancellationToken,
}

/// Keeps a connection blocked until it is dropped.
pub(super) struct Blocked(Arc<Blocking>);

impl Blocking {
    pub(super) fn new(outbox: Option<Outbox>) -> Arc<Self> {
        Arc::new(Self { outbox, waiting: watch::Sender::new(0), lost: CancellationToken::new() })
    }

    pub(super) fn block(self: &Arc<Self>) -> Blocked {
        self.waiting.send_modify(|waiting| {
            *waiting += 1;
            if let (1, Some(outbox)) = (*waiting, &self.outbox) {
                outbox.method(ChannelNumber::CONNECTION, ConnectionBlocked { reason: REASON.to_owned() });
            }
        });
        Blocked(Arc::clone(self))
    }

    /// Waits until the connection is not blocked. Cancel-safe.
    pub(super) async fn unblocked(&self) {
        if *self.waiting.borrow() > 0 {
            // Cannot fail, because this value contains the sender.
            let _ = self.waiting.subscribe().wait_for(|waiting| *waiting == 0).await;
        }
    }
}

impl Drop for Blocked {
    fn drop(&mut self) {
        let Blocking { outbox, waiting, lost } = &*self.0;
        waiting.send_modify(|waiting| {
            *waiting -= 1;
            if let (0, Some(outbox), false) = (*waiting, outbox, lost.is_cancelled()) {
                outbox.method(ChannelNumber::CONNECTION, ConnectionUnblocked {});
            }
        });
    }
}
