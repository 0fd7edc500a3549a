//! The other end of a consumer that has no share group: its outcomes only free places.

use std::convert::Infallible;
use std::sync::Arc;

use tokio::sync::{mpsc, oneshot, watch};

use super::{Batch, Consumer, ConsumerOptions};
use crate::places::Places;
use crate::settler::Outcomes;

/// Tells how many messages a consumer's client can take. Once this is dropped, the consumer has left.
pub(crate) struct Feed {
    pub(crate) places: Arc<Places>,
    pub(crate) capacity: watch::Receiver<u32>,
    pub(crate) outcomes: Arc<Outcomes>,
    _is_member: oneshot::Sender<Infallible>,
}

impl Consumer {
    /// Creates a consumer of the messages that the caller sends to `batches`.
    pub(crate) fn without_group(batches: mpsc::Receiver<Batch>, options: ConsumerOptions) -> (Self, Feed) {
        let places = Arc::new(Places::new(options.shared_places));
        let outcomes = Outcomes::new(mpsc::unbounded_channel().0, Arc::clone(&places));
        let (capacity, capacities) = watch::channel(options.capacity);
        let (_is_member, left) = oneshot::channel();
        let consumer = Self {
            id: None,
            batches,
            messages: Vec::new().into_iter(),
            capacity,
            has_messages: false,
            left,
            idle: oneshot::channel().1,
            _outcomes: Arc::clone(&outcomes),
        };
        (consumer, Feed { places, capacity: capacities, outcomes, _is_member })
    }
}

impl Feed {
    /// Waits until the client can take a message. Returns `None` if the consumer has ended. Cancel-safe.
    pub(crate) async fn wait_for_room<'a>(
        &mut self,
        batches: &'a mpsc::Sender<Batch>,
    ) -> Option<mpsc::Permit<'a, Batch>> {
        let room = batches.reserve().await.ok()?;
        loop {
            let capacity = *self.capacity.borrow_and_update();
            if self.places.left(capacity) > 0 {
                return Some(room);
            }
            // A place may have been freed before the consumer stood in line, so look again then.
            if !self.places.join_line(capacity) {
                tokio::select! {
                    () = self.places.freed() => {}
                    changed = self.capacity.changed() => changed.ok()?,
                }
            }
        }
    }
}

impl Drop for Feed {
    fn drop(&mut self) {
        // The places exist as long as the client holds messages.
        self.places.leave_line();
    }
}
