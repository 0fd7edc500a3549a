//! When the oldest waiting message of each queue was put there. The upkeep of a queue knows this anyway. It
//! notes it here for the metrics, which therefore do not have to read any messages.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_types::{TimestampMs, TopicId};
use parking_lot::Mutex;

/// Timestamps of the oldest waiting messages, by the topic of their queue. Contains only queues that this node
/// coordinates. Clones share the timestamps.
#[derive(Clone, Default)]
pub struct OldestMessages(Arc<Mutex<BTreeMap<TopicId, TimestampMs>>>);

impl OldestMessages {
    /// Returns all timestamps.
    pub fn all(&self) -> BTreeMap<TopicId, TimestampMs> {
        self.0.lock().clone()
    }

    /// Returns the entry of one queue.
    pub(crate) fn entry(&self, topic: TopicId) -> OldestMessage {
        OldestMessage { all: self.clone(), topic }
    }
}

/// Entry of one queue. Dropping it removes the queue's timestamp.
pub(crate) struct OldestMessage {
    all: OldestMessages,
    topic: TopicId,
}

impl OldestMessage {
    /// Sets the timestamp of the queue's oldest waiting message. `None` means that no message is waiting.
    pub(crate) fn set(&self, timestamp: Option<TimestampMs>) {
        let mut all = self.all.0.lock();
        match timestamp {
            Some(timestamp) => all.insert(self.topic, timestamp),
            None => all.remove(&self.topic),
        };
    }
}

impl Drop for OldestMessage {
    fn drop(&mut self) {
        self.set(None);
    }
}
