//! A consumer of a queue that reconnects after failures.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use highwater_types::Backoff;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::held_message::HeldMessage;
use super::take_stream::TakeStream;
use super::{Queue, client_id};
use crate::error::ClientError;

/// An election or a restart is over sooner.
const WARN_AFTER: Duration = Duration::from_secs(5);
const WARN_INTERVAL: Duration = Duration::from_secs(60);

/// Receives the messages of a queue, created by [`Queue::consumer`]. Several messages can be held at the same time.
///
/// Dropping the consumer has no effect on the messages that it has returned.
pub struct QueueConsumer {
    queue: Queue,
    capacity: u32,
    /// `None` until the consumer is connected.
    stream: Option<TakeStream>,
    /// The attempt to connect, if there is one. It is a task, so that it continues if the caller stops waiting.
    connecting: JoinSet<Result<TakeStream, ClientError>>,
    backoff: Backoff,
    /// `None` while the consumer is connected. Otherwise, when to warn of the outage next.
    warn_at: Option<Instant>,
}

impl QueueConsumer {
    pub(super) fn new(queue: Queue, capacity: u32) -> Self {
        let backoff = queue.cluster.config.backoff();
        Self {
            queue,
            capacity: capacity.max(1),
            stream: None,
            connecting: JoinSet::new(),
            backoff,
            warn_at: None,
        }
    }

    /// Waits for the next message. Reconnects for as long as it takes, and logs a warning if that is long.
    ///
    /// Cancel-safe: if the future is dropped, no message is lost, and an attempt to connect continues.
    ///
    /// # Errors
    /// Returns an error if the queue does not exist or the cluster rejects the consumer.
    pub async fn next(&mut self) -> Result<HeldMessage, ClientError> {
        loop {
            let ended = match &mut self.stream {
                None => match self.connecting.join_next().await {
                    None => {
                        self.connect_after(Duration::ZERO);
                        continue;
                    }
                    Some(Ok(Ok(stream))) => {
                        (self.stream, self.warn_at) = (Some(stream), None);
                        continue;
                    }
                    Some(Ok(Err(error))) => Err(error),
                    Some(Err(_)) => Err(ClientError::Closed),
                },
                Some(stream) => match stream.next().await {
                    // The queue has taken this message back. Others may be working on it, or on later ones with its key.
                    Some(_) if stream.has_ended() => continue,
                    Some(message) => {
                        self.backoff.reset();
                        return Ok(message);
                    }
                    None => {
                        let ended = stream.ended().await;
                        self.stream = None;
                        ended
                    }
                },
            };
            if let Err(error) = ended {
                if !error.is_retriable() {
                    return Err(error);
                }
                self.log_outage(&error);
            }
            let delay = self.backoff.next_wait();
            self.connect_after(delay);
        }
    }

    /// Returns the name of the consumer's process. [`crate::Admin::describe_queue`] shows it as the consumer's client,
    /// followed by `@` and the client's address, unless the client uses a Unix socket.
    pub fn client_id(&self) -> String {
        client_id()
    }

    /// Takes no more messages. Waits until each message that the consumer has returned has an outcome and the outcome is
    /// stored.
    ///
    /// # Errors
    /// Returns an error if the connection breaks. Messages may then be delivered again.
    pub async fn close(mut self) -> Result<(), ClientError> {
        let just_connected = self.connecting.try_join_next().and_then(|attempt| attempt.ok()?.ok());
        match self.stream.or(just_connected) {
            Some(stream) => stream.close().await,
            None => Ok(()),
        }
    }

    fn log_outage(&mut self, error: &ClientError) {
        let (now, queue) = (Instant::now(), self.queue.name());
        if now < *self.warn_at.get_or_insert(now + WARN_AFTER) {
            return tracing::debug!(%error, %queue, "lost the connection to a queue; reconnecting");
        }
        tracing::warn!(%error, %queue, "cannot take messages from the queue; trying again");
        self.warn_at = Some(now + WARN_INTERVAL);
    }

    fn connect_after(&mut self, delay: Duration) {
        let (cluster, start) = (Arc::clone(&self.queue.cluster), self.queue.start(self.capacity, false));
        self.connecting.spawn(async move {
            tokio::time::sleep(delay).await;
            TakeStream::open(&cluster, start).await
        });
    }
}

impl fmt::Debug for QueueConsumer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("QueueConsumer").field("queue", &self.queue.name()).finish_non_exhaustive()
    }
}
