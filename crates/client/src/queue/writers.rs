//! The tokens with which a client puts messages, so that its retries add no duplicates.

use std::time::Duration;

use highwater_types::ErrorCode;
use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::Code;

use crate::error::ClientError;

/// Names that start like this are addresses for direct replies, which are not stored and take no token.
const REPLY_ADDRESS_PREFIX: &str = "amq.rabbitmq.reply-to.";
/// Time until a cluster without tokens is asked again. It may have been upgraded by then.
const UNSUPPORTED_FOR: Duration = Duration::from_secs(60);
/// Stands for no token in a request.
const NO_TOKEN: u64 = 0;

/// Shared by all queues of a client, because a partition remembers only so many writers. Has at most one token for
/// each of the puts that ran at the same time.
#[derive(Debug, Default)]
pub(crate) struct Writers {
    idle: Mutex<Vec<u64>>,
    unsupported_until: Mutex<Option<Instant>>,
}

impl Writers {
    /// Returns the token for a put, from `init` if no writer is idle.
    pub(super) async fn take(
        &self,
        queue: &str,
        init: impl Future<Output = Result<u64, ClientError>>,
    ) -> Result<u64, ClientError> {
        let is_unsupported = self.unsupported_until.lock().is_some_and(|until| Instant::now() < until);
        if is_unsupported || queue.starts_with(REPLY_ADDRESS_PREFIX) {
            return Ok(NO_TOKEN);
        }
        if let Some(token) = self.idle.lock().pop() {
            return Ok(token);
        }
        match init.await {
            Err(error) if is_too_old(&error) => {
                *self.unsupported_until.lock() = Some(Instant::now() + UNSUPPORTED_FOR);
                Ok(NO_TOKEN)
            }
            outcome => outcome,
        }
    }

    /// Keeps the token of a response. That of a put without a response never comes back, because it may be used.
    pub(super) fn keep(&self, next: Option<u64>) {
        self.idle.lock().extend(next);
    }
}

fn is_too_old(error: &ClientError) -> bool {
    matches!(error, ClientError::Refused { code: Code::Unimplemented, .. })
        || error.code() == Some(ErrorCode::Unsupported)
}
