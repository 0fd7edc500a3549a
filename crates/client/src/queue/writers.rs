//! The tokens with which a client puts messages, so that its retries add no duplicates.

use parking_lot::Mutex;

use crate::error::ClientError;

/// Names that start like this are addresses for direct replies, which are not stored and take no token.
const REPLY_ADDRESS_PREFIX: &str = "amq.rabbitmq.reply-to.";
/// Stands for no token in a request.
const NO_TOKEN: u64 = 0;

/// Shared by all queues of a client, because a partition remembers only so many writers. Has at most one token for
/// each of the puts that ran at the same time.
#[derive(Debug, Default)]
pub(crate) struct Writers {
    idle: Mutex<Vec<u64>>,
}

impl Writers {
    /// Returns the token for a put, from `init` if no writer is idle.
    pub(super) async fn take(
        &self,
        queue: &str,
        init: impl Future<Output = Result<u64, ClientError>>,
    ) -> Result<u64, ClientError> {
        if queue.starts_with(REPLY_ADDRESS_PREFIX) {
            return Ok(NO_TOKEN);
        }
        if let Some(token) = self.idle.lock().pop() {
            return Ok(token);
        }
        init.await
    }

    /// Keeps the token of a response. That of a put without a response never comes back, because it may be used.
    pub(super) fn keep(&self, next: Option<u64>) {
        self.idle.lock().extend(next);
    }
}
