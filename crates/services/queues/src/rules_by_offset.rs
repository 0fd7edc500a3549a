//! The rules of a queue, for consumers that know their messages by offset and report the outcomes themselves: the
//! members of Kafka's share groups, workers with leases, and the task for stranded dead letters.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker::BrokerError;
use highwater_consumer_groups::GroupName;
use highwater_consumer_groups::share::{Death, Outcome};
use highwater_proto::v1;
use highwater_records::Record;
use highwater_routing::Queue;
use highwater_types::{ErrorCode, Offset, PartitionId};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::api_messages::add_error;
use crate::dead_letters::{DeadLetters, Fate, RETRY_AFTER};
use crate::message::{read_record, read_stored};
use crate::traffic::QueueCounters;
use crate::when_to_dead_letter::{Attempt, death_before_delivery};
use crate::{Confirmation, QueueEngine, QueueTopic};

/// Maximum time to store dead letters. The consumer sends no heartbeats in the meantime, so this is well below its
/// session timeout.
const STORE_TIMEOUT: Duration = Duration::from_secs(5);

/// The current rules of one queue.
pub(crate) struct RulesByOffset {
    engine: QueueEngine,
    queue: Arc<Queue>,
    topic: QueueTopic,
    /// What the consumer says about the messages that it rejects. Can be empty.
    error: String,
}

impl QueueEngine {
    /// Returns `None` if a share group that reads this partition is not that of a queue. Another group can read a
    /// queue's topic too, but it removes nothing from the queue.
    pub(crate) fn rules_by_offset(&self, group: &GroupName, partition: PartitionId) -> Option<RulesByOffset> {
        let found =
            self.0.broker.queues().queue_of_topic(partition.topic).filter(|found| !found.queue.is_stream())?;
        let (queue, topic) = (Arc::clone(&found.queue), QueueTopic::from(found));
        let is_of_queue = topic.name.as_str() == group.as_str() && topic.partition_id() == partition;
        is_of_queue.then(|| RulesByOffset { engine: self.clone(), queue, topic, error: String::new() })
    }
}

impl RulesByOffset {
    /// Lets the dead letters keep the error with which a consumer has rejected their messages.
    pub(crate) fn with_error(self, error: String) -> Self {
        Self { error, ..self }
    }

    pub(crate) fn counters(&self) -> Arc<QueueCounters> {
        self.engine.counters_of(&self.queue)
    }

    /// Returns whether the queue has a dead-letter exchange.
    pub(crate) fn keeps_dead_letters(&self) -> bool {
        self.queue.properties.options.dead_letter_exchange.is_some()
    }

    pub(crate) fn queue(&self) -> &Queue {
        &self.queue
    }

    /// Returns why a message must not be delivered, or `None` if it may be.
    pub(crate) fn death_before_delivery(&self, record: &Record, returns: u32) -> Option<Death> {
        let properties = read_stored(record, &self.queue.name).content.properties;
        let attempt = Attempt { returns, has_waited: false, now: self.engine.0.broker.clock().now() };
        death_before_delivery(&self.engine.0.broker, &self.queue, record, &properties, attempt)
    }

    /// Stores the dead letters of messages, which must be in ascending order. Returns the outcome that the consumer must
    /// report for each. A message is finished only if its dead letters are durable. Otherwise, it is stranded or
    /// delivered again.
    pub(crate) async fn store_dead_letters(&self, deaths: &[(Offset, Death)]) -> Vec<Outcome> {
        if !self.keeps_dead_letters() {
            return vec![Outcome::Finished; deaths.len()];
        }
        let (results, mut stored) = mpsc::unbounded_channel();
        let mut outcomes = vec![Outcome::Returned { delay: RETRY_AFTER }; deaths.len()];
        if let Ok(Err(error)) = timeout(STORE_TIMEOUT, self.publish(deaths, &results, &mut outcomes)).await {
            tracing::debug!(queue = %self.queue.name, %error, "dead letters are not stored yet");
        }
        while let Ok((index, is_stored)) = stored.try_recv() {
            if is_stored {
                outcomes[index as usize] = Outcome::Finished;
            }
        }
        outcomes
    }

    /// Sends the index of each message to `results`, and whether its dead letters are durable. Stranded messages get
    /// their outcome directly.
    async fn publish(
        &self,
        deaths: &[(Offset, Death)],
        results: &mpsc::UnboundedSender<(u64, bool)>,
        outcomes: &mut [Outcome],
    ) -> Result<(), BrokerError> {
        let mut dead_letters = DeadLetters::new(self.engine.clone());
        let mut records: VecDeque<v1::Record> = VecDeque::new();
        for (id, (offset, death)) in (0..).zip(deaths.iter().copied()) {
            let confirmation = Confirmation { id, results: results.clone() };
            while records.pop_front_if(|record| record.offset < Some(offset.0)).is_some() {}
            if records.is_empty() {
                match self.engine.read_from(&self.topic, offset).await {
                    // Retention has deleted the message, so there is nothing to keep.
                    Err(error) if error.code == ErrorCode::OffsetOutOfRange => {
                        confirmation.send(true);
                        continue;
                    }
                    read => records = read?.into(),
                }
            }
            // Compaction has removed the message.
            if records.front().is_some_and(|later| later.offset > Some(offset.0)) {
                confirmation.send(true);
                continue;
            }
            // A new leader may not serve the message yet.
            let Some(record) = records.pop_front_if(|record| record.offset == Some(offset.0)) else { continue };
            let mut message = read_record(record, &self.queue.name);
            add_error(&mut message, &self.error);
            if dead_letters.publish(&self.queue, message, None, death, Some(confirmation)).await?
                == Fate::Stranded
            {
                outcomes[id as usize] = Outcome::Stranded(death);
            }
        }
        dead_letters.flush().await
    }
}
