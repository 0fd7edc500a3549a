//! Stores delayed messages until they go to their queues.
//!
//! They are in an internal topic, whose partitions are levels. A message passes through several levels, and waits for a
//! shorter time in each:
//!
//! ```text
//! 10 s ─▶ level 4: 8.192 s ─▶ level 1: 1.024 s ─▶ level 0: the rest ─▶ queue
//! ```
//!
//! All messages wait for the same time in a level, except for level 0. They therefore leave it in the order in which they
//! entered it, and those that have left are always at the start of its log. No index is needed, and the space on disk is
//! free as soon as a message has left. In level 0, where each message stays for at most 1.5 seconds, they are sorted in
//! memory.

use std::time::Duration;

use bytes::Bytes;
use highwater_broker::{Broker, BrokerError, TopicRef};
use highwater_gateway::leader_calls::PartitionFetch;
use highwater_proto::v1;
use highwater_routing::{HostId, Queue};
use highwater_types::limits::DELAY_LEVELS;
use highwater_types::topic_name::DELAYED_TOPIC;
use highwater_types::{ErrorCode, Offset, PartitionIndex, TimestampMs, TopicId, TopicName};
use prost::Message as _;

use crate::engine::READ_BYTES;
use crate::leader_calls::{append_records, read_past_gaps};
use crate::length_limit::Reservations;
use crate::{QueueEngine, QueueTopic};

/// In level n, a message waits for this time multiplied by 2^n. In level 0, it waits for the rest of its delay instead. When
/// a message enters level 0, at least this time is left, so that it can be sorted.
const LEVEL_MS: u64 = 512;
/// Maximum time that a level waits for new messages before it looks again.
const FETCH_WAIT: Duration = Duration::from_secs(10);

/// The delay of a message, and what happens when it is over. Stored as the key of the message's record.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Delay {
    /// Time at which the delay is over.
    #[prost(int64, tag = "1")]
    due_ms: i64,
    /// Exchange that routes the message then.
    #[prost(string, tag = "2")]
    pub(crate) exchange: String,
    /// The message's routing keys, including those of its carbon copies.
    #[prost(string, repeated, tag = "3")]
    pub(crate) routing_keys: Vec<String>,
    /// Number of times that the message could not reach its queue.
    #[prost(uint32, tag = "4")]
    pub(crate) failures: u32,
    /// Version of the metadata that the message's sender knew. The node that routes the message may not know all of its
    /// queues yet.
    #[prost(uint64, tag = "5")]
    pub(crate) metadata_version: u64,
    /// Id of the exchange's virtual host. That of `/` is 0, which is not encoded, so version 0.3 writes the same key.
    #[prost(uint64, tag = "6")]
    pub(crate) host: u64,
    /// Present if a client has put the message into one queue, instead of publishing it to an exchange.
    #[prost(message, optional, tag = "7")]
    pub(crate) put: Option<Put>,
}

/// The queue that a delayed message was put into, as its sender knew it.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Put {
    /// Id of the queue's topic, which tells the queue from a later one with the same name.
    #[prost(bytes = "vec", tag = "1")]
    topic: Vec<u8>,
    #[prost(int64, tag = "2")]
    at_ms: i64,
    /// The queue's last purge by then.
    #[prost(int64, tag = "3")]
    purged_at_ms: i64,
}

impl Put {
    pub(crate) fn new(queue: &Queue, now: TimestampMs) -> Self {
        let purged_at_ms = queue.properties.delays.purged_at.0;
        Self { topic: queue.topic.0.as_bytes().to_vec(), at_ms: now.0, purged_at_ms }
    }

    pub(crate) fn topic(&self) -> TopicId {
        TopicId(uuid::Uuid::from_slice(&self.topic).unwrap_or_default())
    }

    /// Returns whether the message belongs to a queue, and no purge has removed it. The sender's node may have missed a
    /// purge, or its clock may be behind, so both must say that the purge came later.
    pub(crate) fn is_for(&self, queue: &Queue) -> bool {
        let purged_at_ms = queue.properties.delays.purged_at.0;
        queue.topic == self.topic() && (purged_at_ms <= self.purged_at_ms || purged_at_ms < self.at_ms)
    }
}

impl Delay {
    /// Creates the delay of a message that waits from `now` on.
    pub(crate) fn new(
        now: TimestampMs,
        delay: Duration,
        host: HostId,
        exchange: &str,
        routing_keys: Vec<String>,
        metadata_version: u64,
    ) -> Self {
        let exchange = exchange.to_owned();
        Self {
            due_ms: end_of(now, delay),
            exchange,
            routing_keys,
            failures: 0,
            metadata_version,
            host: host.0,
            put: None,
        }
    }

    pub(crate) fn due(&self) -> TimestampMs {
        TimestampMs(self.due_ms)
    }

    /// Lets the message wait again from `now` on, because it could not reach its queue.
    pub(crate) fn extend(&mut self, now: TimestampMs, delay: Duration) {
        self.due_ms = end_of(now, delay);
        self.failures = self.failures.saturating_add(1);
    }

    /// Returns the delay of a stored message. Returns `None` if the record is no delayed message.
    pub(crate) fn of(record: &v1::Record) -> Option<Self> {
        Self::decode(record.key.clone()?).ok()
    }

    /// Returns the key of the message's record.
    pub(crate) fn key(&self) -> Bytes {
        self.encode_to_vec().into()
    }

    pub(crate) fn is_over(&self, now: TimestampMs) -> bool {
        self.due_ms <= now.0
    }

    /// Returns the level in which the message waits from `now` on.
    pub(crate) fn level(&self, now: TimestampMs) -> u32 {
        let left = u64::try_from(self.due_ms.saturating_sub(now.0)).unwrap_or_default();
        (left.saturating_sub(LEVEL_MS) / LEVEL_MS).max(1).ilog2().min(DELAY_LEVELS - 1)
    }

    /// Returns the time at which the message leaves a level that it entered at the given time.
    ///
    /// If the clock was set back in the meantime, the message leaves the level now, and enters the one that is right by the
    /// new time. Otherwise, it would hold up the messages behind it.
    pub(crate) fn leaves_at(&self, level: u32, entered_at: TimestampMs, now: TimestampMs) -> TimestampMs {
        let leaves_at = match level {
            0 => TimestampMs(self.due_ms),
            level => TimestampMs(entered_at.0.saturating_add_unsigned(LEVEL_MS << level)),
        };
        if may_wait_until(leaves_at, level, now) { leaves_at } else { now }
    }
}

/// Returns whether a message may have to wait in a level until the given time. If this is longer than any message waits
/// there, the clock was set back.
pub(crate) fn may_wait_until(leaves_at: TimestampMs, level: u32, now: TimestampMs) -> bool {
    // In level 0, messages wait for less than three times `LEVEL_MS`. The rest allows for small differences between the
    // clocks of the nodes.
    leaves_at.0 <= now.0.saturating_add_unsigned(LEVEL_MS << level.max(2))
}

/// Returns the time at which a delay is over, in milliseconds.
fn end_of(now: TimestampMs, delay: Duration) -> i64 {
    let delay_ms = u64::try_from(delay.as_millis()).unwrap_or(u64::MAX);
    // The clock is rounded down. Without another millisecond, the message could come too early.
    now.0.saturating_add_unsigned(delay_ms).saturating_add(1)
}

impl QueueTopic {
    /// Returns the place of the messages in a level.
    pub(crate) fn of_level(broker: &Broker, level: u32) -> Self {
        // The topic exists before the first message is delayed. With an unknown id, the message would not be stored, and
        // its sender would get an error.
        let id = broker.queues().delayed_topic().unwrap_or(TopicId(uuid::Uuid::nil()));
        let name = TopicName::new(DELAYED_TOPIC).expect("a valid name");
        Self { id, name, partition: PartitionIndex(level), is_ordered: false, stream: None }
    }
}

impl QueueEngine {
    /// Appends records with one request, either all of them or none. On return, they are durable. Uses the node's rights.
    ///
    /// # Errors
    /// Returns an error if the records were not stored. After `TIMEOUT`, they may have been stored.
    pub(crate) async fn append(
        &self,
        topic: &QueueTopic,
        records: Vec<v1::Record>,
        timeout: Duration,
    ) -> Result<(), BrokerError> {
        self.append_into(topic, records, &Reservations::default(), timeout).await
    }

    /// Like [`QueueEngine::append`], for messages with places under a length limit. If the future is dropped, an ordered
    /// queue keeps the places until the outcome is known. For other queues, the caller lets the future run to its end.
    pub(crate) async fn append_into(
        &self,
        topic: &QueueTopic,
        records: Vec<v1::Record>,
        places: &Reservations,
        timeout: Duration,
    ) -> Result<(), BrokerError> {
        if topic.is_ordered {
            return Box::pin(self.append_once(topic, records, places, timeout)).await;
        }
        append_records(self.0.calls.leader_calls(), topic, records, timeout).await.map(drop)
    }

    /// Returns the offset of the first message in a level.
    ///
    /// # Errors
    /// Returns an error if this node has no replica of the level.
    pub(crate) fn start_of_level(&self, level: &QueueTopic) -> Result<Offset, BrokerError> {
        let topic = TopicRef::named(DELAYED_TOPIC);
        let start = self.0.broker.partitions().log_start(&topic, level.partition);
        start.ok_or_else(|| BrokerError::new(ErrorCode::NotLeader, "this node has no replica of the level"))
    }

    /// Reads messages in a level, beginning at an offset. While there are none, waits for some seconds. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if this node does not lead the level, or if the log no longer contains the first message.
    pub(crate) async fn read_level(
        &self,
        level: &QueueTopic,
        offset: Offset,
    ) -> Result<Vec<v1::Record>, BrokerError> {
        let (calls, partition) = (self.0.calls.leader_calls(), &level.partition_ref());
        let fetch = |offset| PartitionFetch { wait: FETCH_WAIT, ..PartitionFetch::records(offset, READ_BYTES) };
        // Do not ask another leader: two nodes would then deliver the messages.
        read_past_gaps(offset, |next| calls.fetch_one(None, partition, fetch(next))).await
    }

    /// Deletes the messages in a level before an offset, because they have left it.
    ///
    /// # Errors
    /// Returns an error if this node does not lead the level, or if the change was not committed.
    pub(crate) async fn clear_level(&self, level: &QueueTopic, before: Offset) -> Result<(), BrokerError> {
        let topic = TopicRef::named(DELAYED_TOPIC);
        self.0.broker.partitions().delete_own_records(&topic, level.partition, before).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: TimestampMs = TimestampMs(1_800_000_000_000);

    /// Returns the levels that a message passes through, with the time in milliseconds that it waits in each.
    fn levels(delay_ms: u64) -> Vec<(u32, i64)> {
        let delay = Delay::new(NOW, Duration::from_millis(delay_ms), HostId::default(), "", Vec::new(), 0);
        let (mut levels, mut now) = (Vec::new(), NOW);
        while !delay.is_over(now) {
            let level = delay.level(now);
            let leaves_at = delay.leaves_at(level, now, now);
            levels.push((level, leaves_at.0 - now.0));
            now = leaves_at;
        }
        assert_eq!(now.0, NOW.0 + delay_ms as i64 + 1, "it is not late");
        levels
    }

    #[test]
    fn messages_leave_their_level_at_once_if_its_clock_was_set_back() {
        const HOUR_MS: i64 = 60 * 60 * 1000;
        let delay = Delay::new(NOW, Duration::from_secs(10), HostId::default(), "", Vec::new(), 0);
        let before = TimestampMs(NOW.0 - HOUR_MS);
        for level in [delay.level(NOW), 0] {
            assert_eq!(delay.leaves_at(level, NOW, before), before, "level {level}");
        }
        assert!(delay.level(before) > delay.level(NOW), "it waits elsewhere");
    }

    #[test]
    fn a_message_passes_through_few_levels_and_is_in_the_last_one_before_its_delay_is_over() {
        assert_eq!(levels(9999), [(4, 8192), (1, 1024), (0, 784)]);
        assert_eq!(levels(0), [(0, 1)]);
        assert_eq!(levels(1534), [(0, 1535)]);
        assert_eq!(levels(1535), [(1, 1024), (0, 512)]);
        for (hours, most) in [(1, 14), (24, 19), (24 * 365, 30), (24 * 365 * 10, 100)] {
            for delay_ms in (0..5000).map(|offset| hours * 60 * 60 * 1000 - offset) {
                let passed = levels(delay_ms);
                assert!(passed.len() <= most, "{delay_ms} ms: {passed:?}");
                assert!(passed.is_sorted_by(|a, b| a.0 >= b.0), "{delay_ms} ms: {passed:?}");
                assert!(matches!(passed.last(), Some((0, 512..=1535))), "{delay_ms} ms: {passed:?}");
            }
        }
    }
}
