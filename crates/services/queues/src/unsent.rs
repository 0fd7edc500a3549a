//! Messages that wait to be sent to their queues. Combines messages for the same queue into batches, and decides which
//! batch is next.
//!
//! Invariant: each queue gets its batches in the order in which they were created. If it fails to store one of them, all
//! that were not sent yet wait until this one is sent again.
//!
//! Batches that were in flight by then can still overtake it. Those for an ordered queue therefore have a [`Stamp`]. A
//! batch that may have been stored never gets another one, because it could then be stored twice.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use highwater_broker::BrokerError;
use highwater_gateway::leader_calls::RETRY_INTERVAL;
use highwater_proto::v1;
use highwater_proto::v1::produce_request::Data;
use highwater_types::limits::PRODUCER_WINDOW_BATCHES;
use highwater_types::{ErrorCode, TimestampMs, TopicId};
use tokio::time::Instant;

use crate::QueueTopic;
use crate::blocking::Blocked;
use crate::ordered::{Producer, Stamp};
use crate::publishing::Outgoing;

/// Maximum number of messages in a batch.
const MESSAGES_MAX: usize = 256;
/// Maximum size of the messages in a batch. Larger messages get batches of their own.
const BYTES_MAX: usize = 256 << 10;
/// Number of messages from which on a batch is large. Small ones wait while many are in flight.
const MESSAGES_LARGE: usize = 32;
/// Number of batches in flight to the same queue from which on small ones wait. The queue's leader collects them while it
/// writes earlier ones, so more of them would only cost more.
const IN_FLIGHT_MAX: usize = 16;
/// Size that each message counts in addition to its content. Covers all other fields of a batch in the log.
const MESSAGE_OVERHEAD_BYTES: usize = 128;
/// Delay before a batch is sent again to a full disk, which rarely gets room within milliseconds.
const NO_SPACE_INTERVAL: Duration = Duration::from_millis(500);
/// Time after which a batch is not sent again, unless it waits for room on a disk.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);

/// Number of producers above which an idle publisher forgets them. Their queues may be gone.
const IDLE_PRODUCERS_MAX: usize = 1024;

/// Messages for one queue, which are stored together.
pub(crate) struct Batch {
    pub(crate) queue: QueueTopic,
    pub(crate) messages: Vec<Outgoing>,
    bytes: usize,
    bytes_max: usize,
    give_up_at: Instant,
    /// Whether no more messages are added, because the batch was sent before or is followed by another one.
    is_closed: bool,
    /// Set once the batch has found a disk full.
    _blocked: Option<Blocked>,
    /// Set once the batch was sent to an ordered queue.
    sent: Option<Sent>,
}

/// What is known about the attempts to store a batch in an ordered queue.
#[derive(Clone, Copy)]
struct Sent {
    stamp: Stamp,
    is_repeated: bool,
    may_be_stored: bool,
}

impl Batch {
    /// Returns a copy of the messages, as the queue stores them.
    fn records(&self) -> Vec<v1::Record> {
        self.messages.iter().map(|message| message.record.clone()).collect()
    }

    /// Returns the messages as a request contains them.
    pub(crate) fn data(&self, now: impl FnOnce() -> TimestampMs) -> Result<Data, BrokerError> {
        match self.sent {
            Some(sent) => sent.stamp.batch(self.records(), now()),
            None => Ok(Data::Records(v1::RecordList { records: self.records() })),
        }
    }

    /// Returns whether the batch can be sent again after a failure.
    pub(crate) fn can_retry(&self) -> bool {
        Instant::now() < self.give_up_at
    }

    fn has_room(&self, bytes: usize) -> bool {
        !self.is_closed && self.messages.len() < MESSAGES_MAX && self.bytes + bytes <= self.bytes_max
    }
}

/// Batches for any number of queues.
#[derive(Default)]
pub(crate) struct UnsentBatches {
    /// Batches by id. Ids ascend in the order in which the batches were created. Between two of them, there is an id for
    /// each message, in case the first batch is split.
    batches: BTreeMap<u64, Batch>,
    last_id: u64,
    /// Total size of the messages.
    bytes: usize,
    /// Queues that failed to store a batch, with the time at which they get messages again.
    paused: BTreeMap<QueueTopic, Instant>,
    /// One for each ordered queue.
    producers: BTreeMap<TopicId, Producer>,
}

impl UnsentBatches {
    /// Returns the total size of the messages.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds a message to the last batch for its queue, or to a new one. `log_bytes_max` returns the maximum size of a batch
    /// in the queue's log.
    pub(crate) fn add(
        &mut self,
        queue: QueueTopic,
        message: Outgoing,
        log_bytes_max: impl FnOnce(&QueueTopic) -> usize,
    ) {
        let bytes = size(&message.record);
        if let Some(last) = self.batches.values_mut().rev().find(|batch| batch.queue == queue) {
            if last.has_room(bytes) {
                last.bytes += bytes;
                last.messages.push(message);
                self.bytes += bytes;
                return;
            }
            last.is_closed = true;
        }
        let (bytes_max, give_up_at) = (log_bytes_max(&queue).min(BYTES_MAX), Instant::now() + RETRY_TIMEOUT);
        let messages = vec![message];
        self.insert(Batch {
            queue,
            messages,
            bytes,
            bytes_max,
            give_up_at,
            is_closed: false,
            _blocked: None,
            sent: None,
        });
    }

    /// Returns the id of the next batch to send, if there is one. `in_flight` contains the batches without a result.
    pub(crate) fn next_id(&self, in_flight: &BTreeMap<u64, Batch>) -> Option<u64> {
        let is_busy = |queue: &QueueTopic| {
            in_flight.len() >= IN_FLIGHT_MAX
                && in_flight.values().filter(|batch| batch.queue == *queue).count() >= IN_FLIGHT_MAX
        };
        // The leader recognizes only a producer's last few batches, so nothing follows a repeated one before its result.
        let is_window_closed = |queue: &QueueTopic| {
            let is_repeated = |batch: &Batch| batch.sent.is_some_and(|sent| sent.is_repeated);
            let mut flying = in_flight.values().filter(|batch| batch.queue == *queue);
            match flying.clone().count() {
                0 => false,
                PRODUCER_WINDOW_BATCHES.. => true,
                _ => {
                    flying.any(is_repeated)
                        || self.batches.values().any(|batch| batch.queue == *queue && batch.sent.is_some())
                }
            }
        };
        let can_be_sent = |batch: &Batch| {
            // Only the last batch of a queue can be small, so none overtakes it.
            let is_small = !batch.is_closed && batch.messages.len() < MESSAGES_LARGE;
            let has_to_wait = (is_small && is_busy(&batch.queue))
                || (self.has_producer(&batch.queue) && is_window_closed(&batch.queue));
            !has_to_wait && !self.paused.contains_key(&batch.queue)
        };
        self.batches.iter().find(|&(_, batch)| can_be_sent(batch)).map(|(id, _)| *id)
    }

    /// Removes a batch, because it is sent now.
    pub(crate) fn take(&mut self, id: u64) -> Option<Batch> {
        let mut batch = self.batches.remove(&id)?;
        if let Some(producer) = self.producers.get_mut(&batch.queue.id) {
            batch.sent = Some(match batch.sent {
                Some(sent) if sent.may_be_stored || producer.is_current(sent.stamp) => {
                    Sent { is_repeated: true, ..sent }
                }
                _ => Sent {
                    stamp: producer.stamp(batch.messages.len()),
                    is_repeated: false,
                    may_be_stored: false,
                },
            });
        }
        debug_assert!(
            self.batches.range(..id).all(|(_, earlier)| earlier.queue != batch.queue),
            "batch {id} overtakes an earlier one for queue '{}'",
            batch.queue.name
        );
        self.bytes -= batch.bytes;
        Some(batch)
    }

    pub(crate) fn has_producer(&self, queue: &QueueTopic) -> bool {
        self.producers.contains_key(&queue.id)
    }

    /// Stamps the batches of a queue from now on. `is_idle` says that no message is unsent or in flight.
    pub(crate) fn add_producer(&mut self, queue: &QueueTopic, producer: Producer, is_idle: bool) {
        if is_idle && self.producers.len() >= IDLE_PRODUCERS_MAX {
            self.producers.clear();
        }
        self.producers.insert(queue.id, producer);
    }

    /// Notes why a batch has failed. Returns whether it was only out of turn, and must be sent again.
    pub(crate) fn note_failure(&mut self, id: u64, batch: &mut Batch, code: ErrorCode) -> bool {
        let Some((sent, producer)) = batch.sent.as_mut().zip(self.producers.get_mut(&batch.queue.id)) else {
            return false;
        };
        sent.may_be_stored |= code == ErrorCode::Timeout;
        if !matches!(
            code,
            ErrorCode::OutOfOrderSequence | ErrorCode::UnknownProducerId | ErrorCode::InvalidProducerEpoch
        ) {
            return false;
        }
        // Results arrive in order, so an earlier batch that has failed is here again.
        if self.batches.range(..id).any(|(_, earlier)| earlier.queue == batch.queue) {
            return true;
        }
        // An earlier batch was given up, or the leader has forgotten the producer.
        !sent.may_be_stored && (!producer.is_current(sent.stamp) || producer.restart())
    }

    /// Returns a batch that its queue failed to store. Pauses the queue.
    pub(crate) fn put_back(&mut self, id: u64, batch: Batch) {
        self.bytes += batch.bytes;
        self.paused.insert(batch.queue.clone(), Instant::now() + RETRY_INTERVAL);
        self.batches.insert(id, Batch { is_closed: true, ..batch });
    }

    /// Like [`UnsentBatches::put_back`], for a batch that has found a disk full. It waits as long as it has to.
    pub(crate) fn put_back_blocked(&mut self, id: u64, batch: Batch, blocked: Blocked) {
        let (queue, now) = (batch.queue.clone(), Instant::now());
        self.put_back(id, Batch { _blocked: Some(blocked), ..batch });
        self.batches
            .values_mut()
            .filter(|batch| batch.queue == queue)
            .for_each(|batch| batch.give_up_at = now + RETRY_TIMEOUT);
        self.paused.insert(queue, now + NO_SPACE_INTERVAL);
    }

    /// Returns the messages of a batch that was too large for its queue. Each one gets a batch of its own, before all
    /// later batches.
    pub(crate) fn split(&mut self, id: u64, batch: Batch) {
        let Batch { queue, messages, bytes_max, give_up_at, .. } = batch;
        for (id, message) in (id..).zip(messages) {
            let (queue, bytes) = (queue.clone(), size(&message.record));
            let messages = vec![message];
            self.bytes += bytes;
            self.batches.insert(
                id,
                Batch {
                    queue,
                    messages,
                    bytes,
                    bytes_max,
                    give_up_at,
                    is_closed: true,
                    _blocked: None,
                    sent: None,
                },
            );
        }
    }

    /// Returns the next time at which the pause of a queue ends.
    pub(crate) fn resume_at(&self) -> Option<Instant> {
        self.paused.values().min().copied()
    }

    /// Ends the pauses that are over.
    pub(crate) fn resume(&mut self) {
        let now = Instant::now();
        self.paused.retain(|_, resume_at| *resume_at > now);
    }

    fn insert(&mut self, batch: Batch) {
        self.bytes += batch.bytes;
        self.last_id += MESSAGES_MAX as u64;
        self.batches.insert(self.last_id, batch);
    }
}

/// Returns an upper bound on the size of a message in the log.
pub(crate) fn size(record: &v1::Record) -> usize {
    let length = |part: &Option<Bytes>| part.as_ref().map_or(0, Bytes::len);
    let headers = record.headers.iter().map(|header| header.key.len() + length(&header.value));
    MESSAGE_OVERHEAD_BYTES + length(&record.key) + length(&record.value) + headers.sum::<usize>()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use highwater_broker::QueueOnTopic;
    use highwater_routing::{Queue, QueueProperties};
    use highwater_types::{TopicId, TopicName};
    use tokio::time::advance;
    use uuid::Uuid;

    use super::*;
    use crate::Reservation;

    fn queue(name: &str) -> QueueTopic {
        let (topic, properties) = (TopicId(Uuid::nil()), QueueProperties::default());
        let queue =
            Arc::new(Queue { host: "/".into(), name: name.into(), topic, owns_topic: true, properties });
        QueueOnTopic { queue, topic_name: TopicName::new(name).unwrap() }.into()
    }

    fn message(body: &str) -> Outgoing {
        let record = v1::Record { value: Some(body.to_owned().into()), ..v1::Record::default() };
        Outgoing {
            tag: None,
            record,
            original: None,
            needs_upkeep: false,
            _reservation: Reservation::default(),
        }
    }

    /// Adds a message. The log of its queue has a maximum batch size of 1000 bytes.
    fn add(unsent: &mut UnsentBatches, name: &str, body: &str) {
        unsent.add(queue(name), message(body), |_| 1000);
    }

    /// Sends the next batch while no other one is in flight. Returns its id, the batch, and a text with its queue and
    /// messages.
    fn send(unsent: &mut UnsentBatches) -> Option<(u64, Batch, String)> {
        let id = unsent.next_id(&BTreeMap::new())?;
        let batch = unsent.take(id)?;
        let bodies = batch.records().into_iter().filter_map(|record| record.value);
        let bodies = bodies.map(|body| String::from_utf8(body[..body.len().min(9)].to_vec()).unwrap());
        let text = format!("{}: {}", batch.queue.name, bodies.collect::<Vec<_>>().join(" "));
        Some((id, batch, text))
    }

    fn send_all(unsent: &mut UnsentBatches) -> Vec<String> {
        std::iter::from_fn(|| send(unsent).map(|(_, _, text)| text)).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn messages_for_the_same_queue_share_a_batch_unless_they_are_too_large_for_it() {
        let mut unsent = UnsentBatches::default();
        let large = "4".repeat(2000);
        for (name, body) in [("a", "1"), ("b", "2"), ("a", "3"), ("a", large.as_str()), ("a", "5"), ("b", "6")]
        {
            add(&mut unsent, name, body);
        }
        assert_eq!(send_all(&mut unsent), ["a: 1 3", "b: 2 6", "a: 444444444", "a: 5"]);
        assert_eq!(unsent.bytes(), 0);
        for number in 0..=MESSAGES_MAX {
            unsent.add(queue("many"), message(&number.to_string()), |_| usize::MAX);
        }
        let sizes = [MESSAGES_MAX, 1].map(|_| send(&mut unsent).unwrap().1.messages.len());
        assert_eq!(sizes, [MESSAGES_MAX, 1]);
    }

    #[tokio::test(start_paused = true)]
    async fn after_a_failure_a_queue_gets_its_messages_in_order_and_the_others_do_not_wait() {
        let mut unsent = UnsentBatches::default();
        add(&mut unsent, "a", "1");
        let (first, first_batch, _) = send(&mut unsent).unwrap();
        add(&mut unsent, "a", "2");
        let (second, second_batch, _) = send(&mut unsent).unwrap();
        add(&mut unsent, "a", "3");
        unsent.put_back(second, second_batch);
        unsent.put_back(first, first_batch);
        add(&mut unsent, "a", "4");
        add(&mut unsent, "b", "5");
        assert_eq!(send_all(&mut unsent), ["b: 5"]);
        advance(RETRY_INTERVAL).await;
        unsent.resume();
        assert_eq!(unsent.resume_at(), None);
        assert_eq!(send_all(&mut unsent), ["a: 1", "a: 2", "a: 3 4"]);
    }

    #[tokio::test(start_paused = true)]
    async fn while_a_queue_has_many_batches_only_large_ones_follow() {
        let (mut unsent, mut in_flight) = (UnsentBatches::default(), BTreeMap::new());
        for _ in 0..IN_FLIGHT_MAX {
            add(&mut unsent, "a", "1");
            let (id, batch, _) = send(&mut unsent).unwrap();
            in_flight.insert(id, batch);
        }
        add(&mut unsent, "a", "2");
        assert_eq!(unsent.next_id(&in_flight), None);
        // The first batch is complete now, because the next message does not fit into it.
        add(&mut unsent, "a", &"3".repeat(1000));
        let first = unsent.next_id(&in_flight).unwrap();
        assert_eq!(unsent.take(first).unwrap().messages.len(), 1);
        assert_eq!(unsent.next_id(&in_flight), None);
        add(&mut unsent, "b", "4");
        let other = unsent.next_id(&in_flight).unwrap();
        assert_eq!(unsent.take(other).unwrap().queue.name.as_str(), "b");
        in_flight.pop_first();
        assert!(unsent.next_id(&in_flight).is_some());
    }

    /// Sends a batch for each of these errors to an ordered queue, and lets them fail. Gives up one that is too large.
    /// Returns the epochs and sequences with which the others and one further batch are sent afterwards.
    async fn stamps_after(errors: &[ErrorCode]) -> Vec<(i16, i32)> {
        let (mut unsent, mut in_flight) = (UnsentBatches::default(), BTreeMap::new());
        unsent.add_producer(&queue("a"), Producer::new(highwater_types::ProducerId(1)), true);
        for _ in errors {
            add(&mut unsent, "a", "1");
            let id = unsent.next_id(&in_flight).unwrap();
            in_flight.insert(id, unsent.take(id).unwrap());
        }
        add(&mut unsent, "a", "2");
        assert_eq!(unsent.next_id(&in_flight).is_none(), errors.len() == PRODUCER_WINDOW_BATCHES);
        for code in errors {
            let (id, mut batch) = in_flight.pop_first().unwrap();
            if unsent.note_failure(id, &mut batch, *code) || code.is_retriable() {
                unsent.put_back(id, batch);
                advance(RETRY_INTERVAL).await;
                unsent.resume();
                assert_eq!(
                    unsent.next_id(&in_flight).is_some(),
                    in_flight.is_empty(),
                    "a repeated batch flies alone"
                );
            }
        }
        let stamps = std::iter::from_fn(|| Some(send(&mut unsent)?.1.sent?.stamp));
        stamps.map(|stamp| (stamp.epoch.0, stamp.sequence.0)).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_batch_for_an_ordered_queue_gets_a_new_stamp_only_if_it_is_certainly_not_stored() {
        use ErrorCode::{MessageTooLarge, NotLeader, OutOfOrderSequence, Timeout, UnknownProducerId};
        let failover = [Timeout, NotLeader, OutOfOrderSequence, UnknownProducerId, Timeout];
        assert_eq!(stamps_after(&failover).await, [0, 1, 2, 3, 4, 5].map(|sequence| (0, sequence)));
        assert_eq!(
            stamps_after(&[MessageTooLarge, OutOfOrderSequence, OutOfOrderSequence]).await,
            [(1, 0), (1, 1), (1, 2)]
        );
        assert_eq!(stamps_after(&[UnknownProducerId, Timeout]).await, [(1, 0), (0, 1), (1, 1)]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_batch_that_is_too_large_is_sent_again_message_by_message() {
        let mut unsent = UnsentBatches::default();
        for body in ["1", "2", "3"] {
            add(&mut unsent, "a", body);
        }
        let (id, batch, _) = send(&mut unsent).unwrap();
        add(&mut unsent, "a", "4");
        unsent.split(id, batch);
        assert_eq!(send_all(&mut unsent), ["a: 1", "a: 2", "a: 3", "a: 4"]);
        assert_eq!(unsent.bytes(), 0);
    }
}
