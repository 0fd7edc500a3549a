//! Reports the outcomes of a consumer's messages to the coordinator. While one report is in flight, further
//! outcomes are collected for the next one. The response contains the consumer's next deliveries.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU32, AtomicU64};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use highwater_broker::BrokerError;
use highwater_consumer_groups::share::{DeliveredRecords, Outcome, ShareDelivery, ShareSettle, ShareTake};
use highwater_consumer_groups::{GroupName, MemberId};
use highwater_gateway::leader_calls::RETRY_INTERVAL;
use highwater_types::limits::SHARE_REPORTED_OUTCOMES_MAX;
use highwater_types::{ErrorCode, LeaderEpoch, Offset, PartitionId};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

use crate::coordinator_calls::CoordinatorCalls;
use crate::ordered::Tenure;
use crate::places::Places;
use crate::traffic::QueueCounters;

/// Time after which a report is no longer retried. Its messages are then redelivered.
const REPORT_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum time that a consumer tries to leave its group. After that, it stays in the group until its session
/// expires.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);
/// Time in which the outcomes of a fast client are collected for the next report. In the meantime, the client works on the
/// messages that the node has requested in advance.
const COLLECTING_TIME: Duration = Duration::from_millis(1);
/// Maximum time in which outcomes are collected while nothing depends on them. Each report is a replicated write, which
/// competes with those of new messages.
const COLLECTING_TIME_MAX: Duration = Duration::from_millis(20);
/// Maximum number of messages that a consumer requests in addition to those that its client can hold.
const READ_AHEAD_MAX: u32 = 1000;

/// A message that a consumer holds. If this value is dropped before a client has received the message, the message
/// returns to its queue immediately. Otherwise, the consumer holds the message until it has an outcome or the
/// consumer is closed.
#[derive(Debug)]
pub struct Held {
    offset: Offset,
    number: u64,
    epoch: Option<LeaderEpoch>,
    /// Tracks the outcomes that are not reported yet. `None` until a client receives the message.
    unreported: Option<TaskTracker>,
    /// `None` once the message has an outcome.
    outcomes: Option<Arc<Outcomes>>,
    /// Only in an ordered queue.
    tenure: Option<Tenure>,
}

/// Receives the outcomes of a consumer's messages. Exists as long as the consumer is open or its client holds messages.
#[derive(Debug)]
pub(crate) struct Outcomes {
    settled: mpsc::UnboundedSender<Settled>,
    places: Arc<Places>,
    /// Tracks the unreported outcomes of messages that no client has received. Closed while a client waits for them.
    pub(crate) unseen: TaskTracker,
    /// Those of the queue, from the first delivery to a client on.
    counters: OnceLock<Arc<QueueCounters>>,
}

impl Outcomes {
    pub(crate) fn new(settled: mpsc::UnboundedSender<Settled>, places: Arc<Places>) -> Arc<Self> {
        Arc::new(Self { settled, places, unseen: TaskTracker::new(), counters: OnceLock::new() })
    }
}

/// A message with its outcome.
#[derive(Debug)]
pub(crate) struct Settled {
    offset: Offset,
    number: u64,
    epoch: Option<LeaderEpoch>,
    pub(crate) outcome: Outcome,
    unreported: Option<TaskTrackerToken>,
    confirmation: Option<Confirmation>,
    tenure: Option<Tenure>,
}

impl Settled {
    /// Returns whether the client waits for an acknowledgement that an ordered queue may have ignored, because it has
    /// delivered the message again.
    fn is_late(&self) -> bool {
        self.confirmation.is_some()
            && self.outcome == Outcome::Finished
            && self.tenure.as_ref().is_some_and(Tenure::is_over)
    }

    /// Returns whether the client waits until the outcome is stored.
    fn is_awaited(&self) -> bool {
        let is_waiting = |token: &TaskTrackerToken| token.task_tracker().is_closed();
        self.confirmation.is_some() || self.unreported.as_ref().is_some_and(is_waiting)
    }
}

/// Tells a client whether the outcome of a message was stored.
#[derive(Debug)]
pub struct Confirmation {
    /// Identifies the message for the client.
    pub id: u64,
    /// Receives the id, and whether the outcome is durable.
    pub results: mpsc::UnboundedSender<(u64, bool)>,
}

impl Confirmation {
    pub(crate) fn send(self, is_stored: bool) {
        // Ignore the error, which means that the client has disconnected.
        let _ = self.results.send((self.id, is_stored));
    }
}

impl Held {
    /// Takes a place for the message. `number` and `epoch` are those of its delivery.
    pub(crate) fn new(
        offset: Offset,
        number: u64,
        epoch: Option<LeaderEpoch>,
        outcomes: Arc<Outcomes>,
    ) -> Self {
        outcomes.places.take();
        Self { offset, number, epoch, unreported: None, outcomes: Some(outcomes), tenure: None }
    }

    pub(crate) fn during(mut self, tenure: Option<Tenure>) -> Self {
        self.tenure = tenure;
        self
    }

    /// Returns whether an ordered queue may have given the message to another consumer by now. It must then be dropped
    /// instead of being sent to a client.
    pub fn is_stale(&self) -> bool {
        self.tenure.as_ref().is_some_and(Tenure::is_over)
    }

    /// Records that the message was delivered to a client. `unreported` tracks its outcome until it is reported to
    /// the coordinator.
    pub fn note_delivery(&mut self, unreported: &TaskTracker) {
        self.unreported = Some(unreported.clone());
    }

    /// Counts the message as delivered. Calls `counters` only for the consumer's first message.
    pub(crate) fn count_delivery(&self, is_redelivered: bool, counters: impl FnOnce() -> Arc<QueueCounters>) {
        if let Some(outcomes) = &self.outcomes {
            outcomes.counters.get_or_init(counters).count_delivered(1, is_redelivered.into());
        }
    }

    /// Counts the client's acknowledgement. A message is also finished without one, for example if it is rejected.
    #[must_use]
    pub fn acknowledged(self) -> Self {
        if let Some(counters) = self.outcomes.as_ref().and_then(|outcomes| outcomes.counters.get()) {
            counters.count_acknowledged(1);
        }
        self
    }

    /// Reports that the message is finished.
    pub fn finish(mut self) {
        self.settle(Outcome::Finished, None);
    }

    /// Reports an outcome, and confirms it once it is stored.
    pub fn settle_confirmed(mut self, outcome: Outcome, confirmation: Confirmation) {
        self.settle(outcome, Some(confirmation));
    }

    /// Reports that the message must be redelivered after `delay`, to any consumer.
    pub fn give_back(mut self, delay: Duration) {
        self.settle(Outcome::Returned { delay }, None);
    }

    pub(crate) fn settle(&mut self, outcome: Outcome, confirmation: Option<Confirmation>) {
        if let Some(outcomes) = self.outcomes.take() {
            // Sending fails only for a stream. A settler exists as long as any of its messages is held.
            let unreported = Some(self.unreported.as_ref().unwrap_or(&outcomes.unseen).token());
            let Self { offset, number, epoch, .. } = *self;
            let tenure = self.tenure.take();
            let settled = Settled { offset, number, epoch, outcome, unreported, confirmation, tenure };
            let _ = outcomes.settled.send(settled);
            outcomes.places.free();
        }
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        if self.unreported.is_none() {
            self.settle(Outcome::Unseen, None);
        }
    }
}

/// A consumer's next deliveries, or the reason why the coordinator returned none.
pub(crate) type Taken = Result<Vec<ShareDelivery>, BrokerError>;

/// Maps the offset of each message that a consumer holds to the number and the leader epoch of its delivery.
pub(crate) type HeldMessages = Arc<Mutex<BTreeMap<Offset, (u64, Option<LeaderEpoch>)>>>;

/// Locked while outcomes are reported, and while the consumer looks for its coordinator. A new coordinator ignores returned
/// messages that the consumer has not claimed yet, and a message that is claimed after its return would be held forever.
pub(crate) type Reporting = Arc<tokio::sync::Mutex<()>>;

/// Reports the outcomes of one consumer.
pub(crate) struct Settler {
    pub(crate) calls: CoordinatorCalls,
    pub(crate) group: GroupName,
    pub(crate) consumer: MemberId,
    pub(crate) partition: PartitionId,
    pub(crate) held: HeldMessages,
    pub(crate) reporting: Reporting,
    /// Number of the last delivery whose message was passed to the client.
    pub(crate) received: Arc<AtomicU64>,
    /// The capacity that the consumer last sent to the coordinator.
    pub(crate) known_capacity: Arc<AtomicU32>,
    /// Whether the consumer takes only one message.
    pub(crate) takes_one: bool,
    /// Whether the consumer requests messages before its client has a place for them.
    pub(crate) reads_ahead: bool,
    /// Whether the queue is ordered by key. The next message of a key then waits for each outcome (Q4).
    pub(crate) is_ordered: bool,
    /// Receives the deliveries in the responses. Closed when the consumer needs no more.
    pub(crate) taken: mpsc::Sender<Taken>,
    pub(crate) outcomes: mpsc::UnboundedReceiver<Settled>,
}

impl Settler {
    /// Reports outcomes until the consumer is closed and holds no more messages. Then aborts `consumer_task` and
    /// removes the consumer from its group.
    pub(crate) async fn run(mut self, consumer_task: JoinHandle<()>) {
        let mut ahead = 0;
        loop {
            // Whether the client has settled messages while the last report was in flight.
            let is_fast = !self.outcomes.is_empty();
            let mut settled = Vec::new();
            if self.outcomes.recv_many(&mut settled, SHARE_REPORTED_OUTCOMES_MAX).await == 0 {
                break;
            }
            if is_fast && ahead > 0 && !self.is_ordered && !settled.iter().any(Settled::is_awaited) {
                self.collect(&mut settled).await;
            }
            ahead = if is_fast && self.reads_ahead { read_ahead(&settled, ahead) } else { 0 };
            let is_stored = self.report(&mut settled, ahead).await;
            self.confirm(settled, is_stored).await;
        }
        consumer_task.abort();
        // Ignore the error, which only means that the task was aborted.
        let _ = consumer_task.await;
        // All remaining messages return to the queue together, so that the next consumer gets them in order. The coordinator
        // counts those that no client has received as never delivered.
        let received = Some(self.received.load(Relaxed));
        let deadline = Instant::now() + LEAVE_TIMEOUT;
        while self.calls.leave(&self.group, &self.consumer, received).await.is_err()
            && Instant::now() < deadline
        {
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Adds further outcomes to `settled`, until their report is due.
    async fn collect(&mut self, settled: &mut Vec<Settled>) {
        let deadline = Instant::now() + COLLECTING_TIME_MAX;
        loop {
            sleep(COLLECTING_TIME).await;
            add_arrived(&mut self.outcomes, settled);
            let (held, capacity) = (self.held.lock().len(), self.known_capacity.load(Relaxed));
            if Instant::now() >= deadline || self.taken.is_closed() || is_urgent(settled, held, capacity) {
                return;
            }
        }
    }

    /// Reports outcomes, and retries while the queue has no coordinator. Returns whether they are stored. Adds those that
    /// have arrived in the meantime to `settled`. `ahead` is the number of messages to request in addition to those that the
    /// client can hold.
    pub(crate) async fn report(&mut self, settled: &mut Vec<Settled>, ahead: u32) -> bool {
        let deadline = Instant::now() + REPORT_TIMEOUT;
        // The consumer joins its group again if the coordinator does not know it.
        let may_retry =
            |error: &BrokerError| error.code.is_retriable() || error.code == ErrorCode::UnknownMember;
        let mut reporting = self.reporting.lock().await;
        // While the consumer held the lock, it may have returned several messages. They must return with one report. Otherwise,
        // the response to the first part could contain messages that follow the second part.
        add_arrived(&mut self.outcomes, settled);
        let outcomes = merge(self.partition, settled);
        let mut deliveries = Vec::new();
        if self.is_ordered {
            deliveries.extend(settled.iter().map(|settled| settled.number));
            deliveries.sort_unstable();
        }
        let request =
            ShareSettle { group: self.group.clone(), consumer: self.consumer.clone(), outcomes, deliveries };
        loop {
            let reported = self.settle(request.clone(), ahead).await;
            // In an ordered queue, a message without an outcome would block its key for as long as the consumer stays.
            let has_time = Instant::now() <= deadline || (self.is_ordered && !self.taken.is_closed());
            if reported.as_ref().is_err_and(may_retry) && has_time {
                drop(reporting);
                sleep(RETRY_INTERVAL).await;
                if reported.is_err_and(|error| error.code == ErrorCode::UnknownMember) {
                    // Only `settle_and_take` detects this, so there must be room for the response. Ignore the error, which means
                    // that the consumer will not join again.
                    let _ = self.taken.reserve().await;
                }
                reporting = self.reporting.lock().await;
                continue;
            }
            self.forget(settled);
            if let Err(error) = &reported {
                let queue = &self.group;
                tracing::warn!(%queue, %error, "acknowledged messages will be delivered again");
            }
            return reported.is_ok();
        }
    }

    /// Tells the client which of its reported outcomes have taken effect.
    async fn confirm(&self, settled: Vec<Settled>, is_stored: bool) {
        let mut late: Vec<_> =
            settled.iter().filter(|one| is_stored && one.is_late()).map(|one| one.offset).collect();
        late.sort_unstable();
        let ignored = self.calls.unfinished_among(&self.group, self.partition, &late).await.unwrap_or(late);
        for Settled { offset, confirmation, .. } in settled {
            if let Some(confirmation) = confirmation {
                confirmation.send(is_stored && ignored.binary_search(&offset).is_err());
            }
        }
    }

    /// Reports outcomes. If the consumer needs more deliveries, passes on those in the response.
    async fn settle(&self, settle: ShareSettle, ahead: u32) -> Result<(), BrokerError> {
        // If the client is slow, the consumer has not looked at the last responses yet. The next one would repeat them.
        // Without a capacity, it needs no deliveries, and only it knows whether it has ended or paused.
        let capacity = self.known_capacity.load(Relaxed);
        let place = self.taken.try_reserve().ok().filter(|_| !self.takes_one && capacity > 0);
        let Some(place) = place else { return self.calls.settle(self.partition, settle).await };
        let take = ShareTake {
            group: self.group.clone(),
            consumer: self.consumer.clone(),
            capacity: capacity.saturating_add(ahead),
            is_paused: false,
            received: self.received.load(Relaxed),
        };
        let taken = self.calls.settle_and_take(self.partition, settle, take).await;
        let outcome = taken.as_ref().map(|_| ()).map_err(Clone::clone);
        let is_news = match &taken {
            Ok(deliveries) => !deliveries.is_empty(),
            Err(error) => error.code == ErrorCode::UnknownMember,
        };
        if is_news {
            place.send(taken);
        }
        outcome
    }

    /// Notes that the consumer no longer holds these messages.
    fn forget(&self, settled: &[Settled]) {
        let mut held = self.held.lock();
        for Settled { offset, number, epoch, .. } in settled {
            if held.get(offset) == Some(&(*number, *epoch)) {
                held.remove(offset);
            }
        }
    }
}

/// Adds the outcomes that have arrived, as many as fit into a report.
fn add_arrived(outcomes: &mut mpsc::UnboundedReceiver<Settled>, settled: &mut Vec<Settled>) {
    let room = SHARE_REPORTED_OUTCOMES_MAX.saturating_sub(settled.len());
    settled.extend(std::iter::from_fn(|| outcomes.try_recv().ok()).take(room));
}

/// Returns whether something depends on a report: the client waits for it, a message has to return to its queue, or the
/// coordinator will soon deliver no more. `held` is the number of messages that count towards the consumer's `capacity`.
fn is_urgent(settled: &[Settled], held: usize, capacity: u32) -> bool {
    2 * held >= capacity as usize
        || settled.iter().any(|settled| settled.is_awaited() || settled.outcome != Outcome::Finished)
}

/// Returns the number of messages to request before the client has places for them: twice as many as it has finished during
/// the last report. It then always has the next messages, even if a report takes longer, and other consumers hardly ever have
/// to wait for them. `settled` are the messages that the client has settled during the last report, and `before` is the result
/// for that report. A client that handles one message at a time has settled none, because it waited for its next message.
fn read_ahead(settled: &[Settled], before: u32) -> u32 {
    let finished = settled.iter().filter(|settled| settled.outcome == Outcome::Finished).count();
    u32::try_from(2 * finished).unwrap_or(u32::MAX).max(before / 2).min(READ_AHEAD_MAX)
}

/// Combines consecutive messages with the same leader epoch and outcome.
fn merge(partition: PartitionId, settled: &[Settled]) -> Vec<(DeliveredRecords, Outcome)> {
    let mut sorted: Vec<&Settled> = settled.iter().collect();
    sorted.sort_unstable_by_key(|settled| settled.offset);
    let is_same = |a: &Settled, b: &Settled| (a.epoch, a.outcome) == (b.epoch, b.outcome);
    let runs = sorted.chunk_by(|a, b| a.offset.next() == b.offset && is_same(a, b));
    let merged = runs.map(|run| {
        let offsets = run[0].offset..run[run.len() - 1].offset.next();
        (DeliveredRecords { partition, offsets, epoch: run[0].epoch }, run[0].outcome)
    });
    merged.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settled(count: usize, outcome: Outcome) -> Vec<Settled> {
        let one = || Settled {
            offset: Offset(0),
            number: 1,
            epoch: None,
            outcome,
            unreported: None,
            confirmation: None,
            tenure: None,
        };
        std::iter::repeat_with(one).take(count).collect()
    }

    #[test]
    fn a_report_waits_only_while_nothing_depends_on_it() {
        let mut finished = settled(10, Outcome::Finished);
        assert!(!is_urgent(&finished, 99, 200));
        assert!(is_urgent(&finished, 100, 200), "the consumer would run out of messages");
        assert!(is_urgent(&settled(1, Outcome::Returned { delay: Duration::ZERO }), 1, 200));
        finished[9].confirmation = Some(Confirmation { id: 1, results: mpsc::unbounded_channel().0 });
        assert!(is_urgent(&finished, 10, 200));
    }

    #[test]
    fn a_client_gets_messages_in_advance_only_if_it_finishes_some_during_a_report() {
        assert_eq!(read_ahead(&settled(100, Outcome::Finished), 0), 200);
        assert_eq!(read_ahead(&settled(10, Outcome::Finished), 200), 100, "it may have been held up");
        assert_eq!(read_ahead(&settled(10, Outcome::Unseen), 0), 0);
        assert_eq!(read_ahead(&settled(10_000, Outcome::Finished), 0), READ_AHEAD_MAX);
    }
}
