//! [`Appender`]: the task that orders a partition's batches, proposes them, and reports the outcomes to the
//! callers.
//!
//! The appender exists only while there is something to append. Its list of in-flight batches is valid only
//! within one term (R19).

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use highwater_records::BatchHeader;
use highwater_types::{Offset, Term, TimestampMs};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep, sleep_until};

use super::quorum_timeout::QuorumTimeout;
use super::ready_tasks::run_ready_tasks;
use super::{Appended, Reply, Request, Work};
use crate::command::PartitionCommand;
use crate::error::PartitionError;
use crate::partition::Inner;
use crate::producer_state::InFlight;
use crate::replica::{Proposal, Replica};
use crate::topic_codec::stored_bytes_max;

/// Interval at which the appender retries a failed reservation of log space. Retries are necessary, because the
/// appender misses a notification about free space that arrives before it starts to wait.
const NO_ROOM_RETRY: Duration = Duration::from_millis(50);

/// The task that appends to one partition.
pub(crate) struct Appender<R: Replica> {
    pub(super) partition: Arc<Inner<R>>,
    /// The requests that have not been proposed yet, in order.
    pub(super) waiting: VecDeque<Request>,
    /// Proposed batches that have neither been applied nor failed yet, in order.
    pub(super) outstanding: VecDeque<(Proposed, R::Handle)>,
    pub(super) in_flight: InFlight,
    /// Term for which `in_flight` is valid.
    pub(super) in_flight_term: Term,
    /// Reply channels of callers that retried an in-flight batch, keyed by the number of the original
    /// proposal.
    pub(super) duplicates: BTreeMap<u64, Vec<Reply>>,
    next_number: u64,
    /// When each in-flight batch that was built from individual records was proposed, oldest first.
    pub(super) built_in_flight: VecDeque<Instant>,
    /// When the records at the head of `waiting` may follow these batches, if that is before one of them completes.
    pub(super) builds_at: Option<Instant>,
    /// Whether the first request in `waiting` is waiting for log space.
    pub(super) waits_for_room: bool,
    /// Whether several requests were in progress at the same time shortly before this appender started.
    expects_others: bool,
    quorum_timeout: QuorumTimeout,
    /// Whether the callers of the `outstanding` batches have already been told that the outcome is unknown.
    has_given_up: bool,
    has_stopped: bool,
}

/// A proposed batch.
pub(super) struct Proposed {
    /// Identifies the proposal. Numbers increase from one proposal to the next.
    pub(super) number: u64,
    /// Reply channels of the callers, each with the index of the caller's first record in the batch. Empty
    /// after the callers have been told that the outcome is unknown.
    pub(super) replies: Vec<(Reply, i64)>,
    pub(super) log_append_time: Option<TimestampMs>,
    /// Number of records in the batch.
    pub(super) records: u64,
    pub(super) bytes: u64,
    /// The murmur2 hashes of its keys, if the topic is keyed.
    pub(super) key_hashes: Box<[u32]>,
    /// Whether the batch was built from individual records.
    pub(super) is_built: bool,
    /// The batch's share of the in-flight budget, held until the batch is applied or fails.
    pub(super) permits: Vec<OwnedSemaphorePermit>,
}

/// The batches that are proposed together.
pub(super) struct Round<R: Replica> {
    pub(super) proposals: Vec<Proposal<R::Reservation>>,
    pub(super) proposed: Vec<Proposed>,
}

impl<R: Replica> Appender<R> {
    pub(crate) fn new(partition: Arc<Inner<R>>) -> Self {
        Self {
            expects_others: partition.queue.take_shared(),
            partition,
            waiting: VecDeque::new(),
            outstanding: VecDeque::new(),
            in_flight: InFlight::default(),
            in_flight_term: Term::ZERO,
            duplicates: BTreeMap::new(),
            next_number: 0,
            built_in_flight: VecDeque::new(),
            builds_at: None,
            waits_for_room: false,
            quorum_timeout: QuorumTimeout::new(),
            has_given_up: false,
            has_stopped: false,
        }
    }

    /// Runs until no requests are queued or in flight.
    pub(crate) async fn run(mut self) {
        loop {
            let has_new = self.partition.queue.drain_released_into(&mut self.waiting);
            if has_new && (self.expects_others || !self.outstanding.is_empty()) {
                // Other producers probably have requests too. Let their tasks queue them, so that all these
                // requests share one proposal and one write to the journal.
                run_ready_tasks().await;
                self.partition.queue.drain_released_into(&mut self.waiting);
            }
            self.propose_waiting().await;
            if self.outstanding.is_empty() && self.waiting.is_empty() {
                if self.partition.queue.try_stop() {
                    self.has_stopped = true;
                    return;
                }
                continue;
            }
            self.next_event().await;
        }
    }

    /// Waits for an outcome, a new request or log space. Gives up on outstanding proposals once this node has
    /// been unable to serve for too long.
    async fn next_event(&mut self) {
        let is_awaited = !self.outstanding.is_empty() && (!self.has_given_up || !self.waiting.is_empty());
        let front = self.outstanding.front_mut().map(|(_, handle)| handle);
        let (queue, builds_at) = (&self.partition.queue, self.builds_at);
        let replica = &self.partition.replica;
        tokio::select! {
            biased;
            Some(outcome) = async { Some(front?.await) } => {
                self.complete_front(outcome);
                self.complete_others().await;
                self.quorum_timeout = QuorumTimeout::new();
            }
            () = queue.arrived() => {}
            () = async { sleep_until(builds_at.unwrap_or_else(Instant::now)).await }, if builds_at.is_some() => {}
            () = replica.room_changed(), if self.waits_for_room => {}
            () = sleep(NO_ROOM_RETRY), if self.waits_for_room => {}
            () = self.quorum_timeout.wait_for_check(), if is_awaited => {
                if let Some(error) = self.quorum_timeout.check(self.partition.serving_status()) {
                    self.give_up(&error);
                }
            }
        }
    }

    /// Proposes as many of the waiting requests as possible.
    async fn propose_waiting(&mut self) {
        (self.waits_for_room, self.builds_at) = (false, None);
        if self.waiting.is_empty() || !self.settle().await {
            return;
        }
        let bytes = self.waiting_bytes_max();
        let room = self.partition.while_serving(self.partition.replica.make_room(bytes)).await;
        if let Err(error) = room.and_then(|()| self.enter_term()) {
            self.refuse_waiting(&error);
            return;
        }
        let (config, now) = (self.partition.config(), Instant::now());
        let mut round = Round { proposals: Vec::new(), proposed: Vec::new() };
        while let Some(head) = self.waiting.front() {
            if head.deadline <= now {
                self.refuse_head(&PartitionError::DeadlinePassed);
                continue;
            }
            let admitted = match &head.work {
                Work::Batch(batch, first, expected) => {
                    let (batch, first, expected) = (batch.clone(), *first, expected.clone());
                    self.admit_batch(batch, first, expected, &config, &mut round)
                }
                Work::Records(_) => self.admit_run(&config, &mut round),
                &Work::Marker(marker) => self.admit_marker(marker, &config, &mut round),
                &Work::AbortOrphan(orphan) => {
                    let marker = self.partition.applied.transactions.lock().abort_orphan(orphan);
                    self.propose_marker(marker, &config, &mut round)
                }
            };
            if admitted.is_break() {
                break;
            }
        }
        if round.proposals.is_empty() {
            return;
        }
        let handles = self.partition.replica.propose_many(Some(self.in_flight_term), round.proposals).await;
        assert_eq!(handles.len(), round.proposed.len(), "every proposal has one handle");
        if self.outstanding.is_empty() {
            self.quorum_timeout = QuorumTimeout::new();
        }
        self.has_given_up = false;
        self.outstanding.extend(round.proposed.into_iter().zip(handles));
    }

    /// Returns an upper bound on the log space that the waiting requests will reserve.
    fn waiting_bytes_max(&self) -> usize {
        let config = self.partition.config();
        let bytes_max = |request: &Request| match request.work {
            Work::Records(_) => stored_bytes_max(request.bytes + BatchHeader::LEN, &config),
            Work::Batch(..) | Work::Marker(_) | Work::AbortOrphan(_) => request.bytes + BatchHeader::LEN,
        };
        self.waiting.iter().map(bytes_max).sum()
    }

    /// If the outcome of an earlier proposal is unknown, proposes a barrier and waits until it is applied.
    /// Returns true if new batches can be proposed.
    ///
    /// A failed proposal might still be in the log and be applied later. Until then, the producer state does
    /// not contain its batch, so a retry would be accepted as new and the batch would be written twice. Once
    /// the barrier is applied, every earlier proposal has either been applied or never will be.
    async fn settle(&mut self) -> bool {
        if !self.partition.queue.barrier_required() {
            return true;
        }
        if !self.outstanding.is_empty() {
            return false;
        }
        self.in_flight.clear();
        let outcome = match self.partition.serving_status() {
            // Boxed, because each write would otherwise allocate and move this future.
            Ok(_) => Box::pin(self.partition.while_serving(self.partition.propose(PartitionCommand::Barrier)))
                .await
                .flatten(),
            Err(error) => Err(error),
        };
        match outcome {
            Ok(()) => {
                self.partition.queue.barrier_passed();
                // A batch that has failed may have been applied after all.
                self.partition.applied.waiters.wake_all_keys();
                true
            }
            Err(error) => {
                self.refuse_waiting(&error);
                false
            }
        }
    }

    /// Reports "outcome unknown" to the callers of all outstanding batches, and rejects all waiting requests.
    /// The outstanding batches keep their log space until they are applied or fail. Until then, no new batches
    /// are proposed.
    fn give_up(&mut self, error: &PartitionError) {
        let unknown = PartitionError::OutcomeUnknown { reason: error.to_string() };
        self.partition.queue.drain_into(&mut self.waiting);
        for (proposed, _) in &mut self.outstanding {
            let again = self.duplicates.remove(&proposed.number).unwrap_or_default();
            for reply in proposed.replies.drain(..).map(|(reply, _)| reply).chain(again) {
                respond(reply, Err(unknown.clone()));
            }
        }
        self.has_given_up = true;
        self.quorum_timeout = QuorumTimeout::new();
        self.partition.queue.require_barrier();
        // Reject the waiting requests too. Otherwise, a later batch could be appended before an outstanding
        // batch is retried.
        self.refuse_waiting(error);
    }

    /// Checks that this node is a serving leader, whose majority is large enough for `min.insync.replicas`. If a new term
    /// has begun, clears the in-flight batches from the previous term.
    fn enter_term(&mut self) -> Result<(), PartitionError> {
        let status = self.partition.serving_status()?;
        // A replica on a new disk does not vote until it has caught up, so the majority can be smaller than usual.
        let majority = status.voters.iter().map(|voters| voters.len() / 2 + 1).max().unwrap_or(1);
        let required = self.partition.config().min_insync_replicas as usize;
        if majority < required {
            return Err(PartitionError::TooFewReplicas { majority, required });
        }
        if status.term != self.in_flight_term {
            self.in_flight.clear();
            self.in_flight_term = status.term;
        }
        Ok(())
    }

    /// Rejects all waiting requests.
    fn refuse_waiting(&mut self, error: &PartitionError) {
        for request in self.waiting.drain(..) {
            respond(request.reply, Err(error.clone()));
        }
    }

    /// Returns the number for the next proposal.
    pub(super) fn take_number(&mut self) -> u64 {
        let number = self.next_number;
        self.next_number += 1;
        number
    }

    /// Completes all further proposals whose outcome is known already. Usually, these are all the batches that
    /// were proposed together.
    async fn complete_others(&mut self) {
        poll_fn(|context| {
            while let Some((_, handle)) = self.outstanding.front_mut()
                && let Poll::Ready(outcome) = Pin::new(handle).poll(context)
            {
                self.complete_front(outcome);
            }
            Poll::Ready(())
        })
        .await;
    }

    /// Removes the oldest proposal and sends the outcome to its callers.
    fn complete_front(&mut self, outcome: Result<Option<Offset>, PartitionError>) {
        let (proposed, _) = self.outstanding.pop_front().expect("an outcome belongs to the oldest proposal");
        let Proposed { number, replies, log_append_time, records, bytes, key_hashes, is_built, permits } =
            proposed;
        self.partition.applied.waiters.wake_keys(&key_hashes);
        if is_built {
            self.built_in_flight.pop_front();
        }
        let again = self.duplicates.remove(&number).unwrap_or_default();
        let originals = replies.len();
        let replies = replies.into_iter().chain(again.into_iter().map(|reply| (reply, 0)));
        match outcome {
            Ok(base_offset) => {
                self.in_flight.remove(number);
                self.partition.traffic.appended(records, bytes);
                let base_offset = base_offset.expect("a batch takes offsets");
                let log_start = self.partition.watermarks().log_start();
                for (index, (reply, record)) in replies.enumerate() {
                    let appended = Appended {
                        base_offset: base_offset.plus(record),
                        log_append_time,
                        log_start,
                        is_duplicate: index >= originals,
                    };
                    respond(reply, Ok(appended));
                }
            }
            Err(error) => {
                self.partition.queue.require_barrier();
                self.partition.queue.drain_into(&mut self.waiting);
                for (reply, _) in replies {
                    respond(reply, Err(error.clone()));
                }
                // Reject the waiting requests too. Otherwise, a later batch could be appended before the failed
                // batch is retried.
                self.refuse_waiting(&error);
            }
        }
        drop(permits);
    }
}

impl<R: Replica> Drop for Appender<R> {
    /// Cleans up if the task ended early because of a panic or a runtime shutdown.
    fn drop(&mut self) {
        if !self.has_stopped {
            self.partition.queue.abandon();
        }
    }
}

/// Sends the outcome to the caller. Send errors are ignored, because they mean that the caller has stopped
/// waiting.
pub(super) fn respond(reply: Reply, outcome: Result<Appended, PartitionError>) {
    // The caller's next request must find the memory free.
    drop(reply.memory);
    let _ = reply.sender.send(outcome);
}
