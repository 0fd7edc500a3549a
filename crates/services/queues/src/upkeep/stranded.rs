//! Stores the dead letters of a queue's [`Stranded`] messages, on its coordinator's node.
//!
//! Each one is tried when it is stranded, and the remaining ones again in rounds.

use std::convert::Infallible;
use std::time::Duration;

use highwater_broker::BrokerError;
use highwater_consumer_groups::GroupName;
use highwater_consumer_groups::share::{DeliveredRecords, Outcome, ShareSettle, Stranded, stranded_member};
use highwater_types::PartitionId;
use tokio::time::{Instant, sleep, timeout_at};

use crate::QueueEngine;
use crate::dead_letters::RETRY_AFTER;
use crate::rules_by_offset::RulesByOffset;

/// Attempts that store nothing take at most a tenth of the time.
const REST_PER_WORK: u32 = 9;
/// A route that has come must not stay unused for longer. This is the interval of RabbitMQ's attempts.
const REST_MAX: Duration = Duration::from_secs(3 * 60);

pub(super) struct StrandedLetters {
    pub(super) engine: QueueEngine,
    pub(super) group: GroupName,
    pub(super) partition: PartitionId,
}

impl StrandedLetters {
    /// Runs until the future is dropped.
    pub(super) async fn run(self) -> Infallible {
        let mut has_warned = false;
        loop {
            if let Err(error) = self.round(&mut has_warned).await {
                tracing::debug!(queue = %self.group, %error, "stranded dead letters wait for their coordinator");
                sleep(RETRY_AFTER).await;
            }
        }
    }

    /// Returns when the remaining messages should be tried again. The futures are boxed, so that an idle queue does not
    /// reserve memory for them.
    async fn round(&self, has_warned: &mut bool) -> Result<(), BrokerError> {
        let groups = self.engine.0.broker.groups();
        let (began, mut wasted, mut starts_over) = (Instant::now(), Duration::ZERO, true);
        loop {
            let woken = Box::pin(groups.wait_for_upkeep(&self.group, stranded_member())).await?;
            let next = Box::pin(groups.next_stranded(self.group.clone(), self.partition, starts_over)).await?;
            starts_over = false;
            if !next.records.is_empty() {
                let attempt = Instant::now();
                if Box::pin(self.store(next)).await? {
                    wasted += attempt.elapsed();
                }
                continue;
            }
            if next.total == 0 {
                *has_warned = false;
                woken.woken().await;
                return Ok(());
            }
            if !std::mem::replace(has_warned, true)
                && let Some(rules) = self.rules()
            {
                tracing::warn!(
                    queue = %rules.queue().name,
                    vhost = rules.queue().host.as_str(),
                    "dead letters stay in their queue, because no other queue has stored them; check that its \
                     dead-letter exchange exists, and routes them to a queue that has a leader and room, and is not \
                     part of a cycle"
                );
            }
            let next_round = began + wasted + (wasted * REST_PER_WORK).clamp(RETRY_AFTER, REST_MAX);
            if Instant::now() >= next_round || timeout_at(next_round, woken.woken()).await.is_err() {
                return Ok(());
            }
        }
    }

    /// Returns `None` if the queue was deleted.
    fn rules(&self) -> Option<RulesByOffset> {
        self.engine.rules_by_offset(&self.group, self.partition)
    }

    /// Returns whether all the messages stay for lack of a route or of room.
    async fn store(&self, Stranded { records, epoch, .. }: Stranded) -> Result<bool, BrokerError> {
        let (group, consumer, partition) = (self.group.clone(), stranded_member(), self.partition);
        if !self.rules().is_some_and(|rules| rules.queue().strands_dead_letters()) {
            // These rules can discard a message. The node that has stranded it may know newer ones.
            self.engine.0.broker.cluster().refresh().await?;
        }
        let Some(rules) = self.rules() else { return Ok(true) };
        let tried = rules.store_dead_letters(&records).await;
        let mut outcomes = Vec::new();
        for ((offset, _), outcome) in
            records.iter().zip(&tried).filter(|(_, outcome)| **outcome == Outcome::Finished)
        {
            outcomes.push((DeliveredRecords { partition, offsets: *offset..offset.next(), epoch }, *outcome));
        }
        if !outcomes.is_empty() {
            let request = ShareSettle { group, consumer, outcomes, deliveries: Vec::new() };
            self.engine.0.calls.settle(partition, request).await?;
        }
        Ok(tried.iter().all(|outcome| matches!(outcome, Outcome::Stranded(_))))
    }
}
