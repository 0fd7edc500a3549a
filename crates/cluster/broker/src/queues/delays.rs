//! Notes a queue's delayed messages in the metadata, so that they count as use, and a purge removes them.

use std::sync::Arc;

use highwater_controller::FeatureLevel;
use highwater_routing::{Delays, Destination, Queue, RoutingChange, RoutingError};
use highwater_types::{TimestampMs, TopicId};

use super::{QueueError, Queues};

/// The noted time is later than the message's by a quarter of its delay, within these bounds. A steady flow of delayed
/// messages then changes the metadata only that often.
const SLACK_MS_MIN: i64 = 5_000;
const SLACK_MS_MAX: i64 = 10 * 60_000;

impl Queues {
    /// Notes that a message for a queue will be due at a time. Call this before the message is stored.
    ///
    /// # Errors
    /// Returns an error if the queue has just been deleted, or if the metadata cannot be changed.
    pub async fn note_delay(&self, queue: &Arc<Queue>, due: TimestampMs) -> Result<(), QueueError> {
        if due < self.refreshed(queue).properties.delays.until || !self.has_delay_notes() {
            return Ok(());
        }
        let slack_ms = (due.0.saturating_sub(self.clock.now().0) / 4).clamp(SLACK_MS_MIN, SLACK_MS_MAX);
        self.note(queue, Delays { until: TimestampMs(due.0.saturating_add(slack_ms)), ..Delays::default() })
            .await?;
        match self.hosts().queue_of_topic(queue.topic) {
            Some(_) => Ok(()),
            None => Err(RoutingError::NotFound(Destination::Queue(queue.name.clone())).into()),
        }
    }

    /// Removes the delayed messages that were put into a queue so far. They stay on the disks until they are due.
    ///
    /// # Errors
    /// Returns an error if the metadata cannot be changed.
    pub async fn purge_delayed(&self, queue: &Arc<Queue>) -> Result<(), QueueError> {
        let known = self.refreshed(queue).properties.delays;
        if known.until == Delays::default().until {
            return Ok(());
        }
        let purged_at = self.clock.now().max(TimestampMs(known.purged_at.0.saturating_add(1)));
        self.note(queue, Delays { purged_at, ..Delays::default() }).await
    }

    /// Returns whether a queue may have delayed messages.
    pub fn has_delayed(&self, queue: &Arc<Queue>) -> bool {
        self.refreshed(queue).properties.delays.are_pending(self.clock.now())
    }

    /// Returns whether the queue that was stored in a topic is deleted, and can be brought back.
    pub fn may_return(&self, topic: TopicId) -> bool {
        self.cluster.image().deleted_topic(topic).is_some_and(|deleted| deleted.queue.is_some())
    }

    fn has_delay_notes(&self) -> bool {
        self.cluster.image().has_level(FeatureLevel::CAREFUL_QUEUE_DELETIONS)
    }

    async fn note(&self, queue: &Queue, delays: Delays) -> Result<(), QueueError> {
        let change = RoutingChange::NoteDelays { name: queue.name.clone(), topic: queue.topic, delays };
        Box::pin(self.in_host(&queue.host).change(change)).await
    }
}
