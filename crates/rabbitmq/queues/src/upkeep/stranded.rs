//! Stores the dead letters of a queue's [`Stranded`] messages, on its coordinator's node.
//!
//! Each one is tried when it is stranded. Only a change of the metadata can give the remaining ones a route, so they cost
//! nothing until then.

use std::convert::Infallible;
use std::time::Duration;

use highwater_broker::BrokerError;
use highwater_consumer_groups::GroupName;
use highwater_consumer_groups::share::{DeliveredRecords, Outcome, ShareSettle, Stranded, stranded_member};
use highwater_types::PartitionId;
use tokio::time::{Instant, sleep, timeout};

use crate::QueueEngine;
use crate::dead_letters::RETRY_AFTER;

/// In a busy cluster, the metadata changes all the time. Attempts that store nothing then take a tenth of the time.
const REST_PER_WORK: u32 = 9;
/// A route that has come must not stay unused for longer. This is the interval of RabbitMQ's attempts.
const REST_MAX: Duration = Duration::from_secs(3 * 60);

pub(super) struct StrandedLetters {
    pub(super) engine: QueueEngine,
    pub(super) group: GroupName,
    pub(super) partition: PartitionId,
}

/// One attempt for each stranded message, including those that are stranded meanwhile.
#[derive(Default)]
struct Round {
    /// Time spent on batches without any route.
    wasted: Duration,
    /// Whether a dead letter with a route was not stored.
    has_failed: bool,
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
        let (groups, cluster) = (self.engine.0.broker.groups(), self.engine.0.broker.cluster());
        let (began, version, mut round) = (Instant::now(), cluster.version(), Round::default());
        let mut starts_over = true;
        loop {
            let woken = Box::pin(groups.wait_for_upkeep(&self.group, stranded_member())).await?;
            let next = Box::pin(groups.next_stranded(self.group.clone(), self.partition, starts_over)).await?;
            starts_over = false;
            if !next.records.is_empty() {
                Box::pin(self.store(next, &mut round)).await?;
                continue;
            }
            if next.total == 0 {
                *has_warned = false;
                woken.woken().await;
                return Ok(());
            }
            if !std::mem::replace(has_warned, true) {
                tracing::warn!(
                    queue = %self.group,
                    "dead letters stay in their queue, because no other queue takes them; check that its dead-letter \
                     exchange exists, and has a binding for their routing keys"
                );
            }
            let rest = round.wasted + (round.wasted * REST_PER_WORK).clamp(RETRY_AFTER, REST_MAX);
            loop {
                if began.elapsed() >= rest && (round.has_failed || cluster.version() != version) {
                    return Ok(());
                }
                if timeout(RETRY_AFTER, woken.woken()).await.is_ok() {
                    break;
                }
            }
        }
    }

    async fn store(&self, stranded: Stranded, round: &mut Round) -> Result<(), BrokerError> {
        let (began, partition, Stranded { records, epoch, .. }) = (Instant::now(), self.partition, stranded);
        // Otherwise, the queue was deleted.
        let Some(rules) = self.engine.rules_by_offset(&self.group, partition) else { return Ok(()) };
        let mut outcomes = Vec::new();
        for ((offset, _), outcome) in records.iter().zip(rules.store_dead_letters(&records).await) {
            match outcome {
                Outcome::Finished => outcomes
                    .push((DeliveredRecords { partition, offsets: *offset..offset.next(), epoch }, outcome)),
                Outcome::Stranded(_) => {}
                Outcome::Returned { .. } | Outcome::Unseen => round.has_failed = true,
            }
        }
        if outcomes.is_empty() {
            if !round.has_failed {
                round.wasted += began.elapsed();
            }
            return Ok(());
        }
        let (group, consumer) = (self.group.clone(), stranded_member());
        self.engine
            .0
            .calls
            .settle(partition, ShareSettle { group, consumer, outcomes, deliveries: Vec::new() })
            .await
    }
}
