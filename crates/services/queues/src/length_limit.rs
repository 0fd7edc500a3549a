//! Room in queues that reject messages above their maximum length.
//!
//! Asking for the length of a queue before each message would be slow. A node asks once and then publishes up to a
//! quarter of the room that was left. Up to four nodes that publish at the same time therefore stay within the limit.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use highwater_broker::BrokerError;
use highwater_routing::{Overflow, QueueOptions};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::message_sizes::MessageSizes;
use crate::{QueueEngine, QueueTopic};

/// Time after which the length of the queue must be asked for again, because other nodes publish too.
const VALID_FOR: Duration = Duration::from_millis(100);
/// Time after its last message at which a queue's sizes are forgotten. To determine them again, the node has to read the
/// whole queue.
const KEPT_FOR: Duration = Duration::from_secs(10 * 60);

/// Room in one queue, shared by all publishers on this node.
#[derive(Default)]
pub(crate) struct LengthLimit {
    left: Mutex<Left>,
    /// Locked while the length of the queue is being determined.
    sizes: tokio::sync::Mutex<MessageSizes>,
}

/// What a queue can still take.
pub(crate) struct Room {
    pub(crate) messages: u64,
    pub(crate) bytes: u64,
}

/// What this node may publish without asking again.
#[derive(Default)]
struct Left {
    messages: u64,
    bytes: u64,
    measured_at: Option<Instant>,
    /// Messages that are being published, which the queue may not contain yet.
    in_flight: u64,
    in_flight_bytes: u64,
}

/// A place in a queue, reserved until the message is stored or has failed.
#[derive(Default)]
pub(crate) struct Reservation(Option<(Arc<LengthLimit>, u64)>);

impl Drop for Reservation {
    fn drop(&mut self) {
        if let Some((room, bytes)) = self.0.take() {
            let mut left = room.left.lock();
            left.in_flight -= 1;
            left.in_flight_bytes -= bytes;
        }
    }
}

/// The places of the messages of one append. They are free again when the last clone is dropped.
#[derive(Default, Clone)]
pub(crate) struct Reservations(Option<Arc<[Reservation]>>);

impl From<Vec<Reservation>> for Reservations {
    fn from(places: Vec<Reservation>) -> Self {
        Self(places.iter().any(|place| place.0.is_some()).then(|| places.into()))
    }
}

impl Reservations {
    /// Returns true if the queue has no limit that needs places.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_none()
    }
}

/// Returns whether a queue rejects messages above its maximum length.
pub(crate) fn rejects_messages(options: &QueueOptions) -> bool {
    options.overflow != Overflow::DropHead && (options.messages_max.is_some() || options.bytes_max.is_some())
}

impl LengthLimit {
    /// Returns whether a message is being published, or was published in the last minutes.
    pub(crate) fn is_used(self: &Arc<Self>) -> bool {
        // Each publisher and each reserved place has a reference.
        Arc::strong_count(self) > 1 || self.left.lock().measured_at.is_some_and(|at| at.elapsed() < KEPT_FOR)
    }

    /// Reserves a place for a message. Returns `None` if the queue is full.
    pub(crate) fn reserve<'a>(
        self: &'a Arc<Self>,
        engine: &'a QueueEngine,
        queue: &'a QueueTopic,
        options: &'a QueueOptions,
        bytes: u64,
    ) -> BoxFuture<'a, Result<Option<Reservation>, BrokerError>> {
        Box::pin(async move {
            if let Some(place) = self.take(bytes) {
                return Ok(Some(place));
            }
            let mut sizes = self.sizes.lock().await;
            // Another publisher may have asked in the meantime.
            if let Some(place) = self.take(bytes) {
                return Ok(Some(place));
            }
            self.measure(&mut sizes, engine, queue, options).await?;
            Ok(self.take(bytes))
        })
    }

    /// Returns all the room that the queue has now. Reserves nothing, and makes the next publisher ask again.
    pub(crate) async fn room(
        &self,
        engine: &QueueEngine,
        queue: &QueueTopic,
        options: &QueueOptions,
    ) -> Result<Room, BrokerError> {
        let room = self.measure(&mut *self.sizes.lock().await, engine, queue, options).await;
        self.left.lock().messages = 0;
        room
    }

    /// Asks for the length of the queue, and renews this node's share of the room.
    async fn measure(
        &self,
        sizes: &mut MessageSizes,
        engine: &QueueEngine,
        queue: &QueueTopic,
        options: &QueueOptions,
    ) -> Result<Room, BrokerError> {
        // The count may miss a message that is stored in the meantime, and no longer in flight afterwards.
        let (in_flight, in_flight_bytes) = {
            let left = self.left.lock();
            (left.in_flight, left.in_flight_bytes)
        };
        let (backlog, waiting_bytes) = match options.bytes_max {
            Some(_) => {
                let backlog = sizes.update(engine, queue, None).await?;
                (backlog, sizes.total_of(backlog.waiting + backlog.stranded))
            }
            None => (engine.count(queue).await?, 0),
        };
        // Otherwise, the queue would have no limit while a transaction is open, or while its dead letters have no route.
        let waiting = backlog.waiting + backlog.blocked + backlog.stranded;
        let mut left = self.left.lock();
        let free = |max: Option<u64>, used: u64| max.map_or(u64::MAX, |max| max.saturating_sub(used));
        let room = Room {
            messages: free(options.messages_max, waiting + in_flight.max(left.in_flight)),
            bytes: free(options.bytes_max, waiting_bytes + in_flight_bytes.max(left.in_flight_bytes)),
        };
        (left.messages, left.bytes) = (room.messages.div_ceil(4), room.bytes.div_ceil(4));
        left.measured_at = Some(Instant::now());
        Ok(room)
    }

    /// Takes a place from what is left. As in RabbitMQ, a message is accepted as long as the queue is below its
    /// limits, even if the message itself exceeds them.
    fn take(self: &Arc<Self>, bytes: u64) -> Option<Reservation> {
        let mut left = self.left.lock();
        let is_valid = left.measured_at.is_some_and(|at| at.elapsed() < VALID_FOR);
        if !is_valid || left.messages == 0 || left.bytes == 0 {
            return None;
        }
        left.messages -= 1;
        left.bytes = left.bytes.saturating_sub(bytes);
        left.in_flight += 1;
        left.in_flight_bytes += bytes;
        Some(Reservation(Some((Arc::clone(self), bytes))))
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_sizes_of_a_queue_are_kept_while_other_queues_get_messages() {
        let room = Arc::new(LengthLimit::default());
        room.left.lock().measured_at = Some(Instant::now());
        advance(10 * VALID_FOR).await;
        assert!(room.is_used());
        advance(KEPT_FOR).await;
        assert!(!room.is_used());
        assert!(Arc::clone(&room).is_used(), "a message is being published");
    }
}
