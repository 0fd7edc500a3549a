//! Turns queued requests into proposals: checks producer sequences, reserves log space, and combines records
//! into batches. This code is synchronous, so the appender handles no other events between a sequence check
//! and the proposal.

use std::ops::ControlFlow;
use std::time::Duration;

use highwater_records::{Batch, BatchHeader};
use highwater_types::{Marker, Offset, ProducerId, TimestampMs, TimestampType, TopicConfig, mutant};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use super::appender::{Appender, Proposed, Round, respond};
use super::coalesce::{Run, build_batch};
use super::{Appended, Expectation, Reply, Request, Work};
use crate::error::PartitionError;
use crate::producer_state::{FirstSequence, Verdict};
use crate::replica::{NoRoom, Proposal, Replica};
use crate::topic_codec::{encode, plain_bytes_max, stored_bytes_max};
use crate::transaction_state::MarkerVerdict;
use crate::validation::check_size;

/// A record waits for about half of this fraction of a round trip before it is proposed.
const BUILT_PER_ROUND_TRIP: u32 = 8;
/// Batches at shorter intervals would cost CPU time and syncs, for a gain that no client notices.
const BUILT_INTERVAL_MIN: Duration = Duration::from_millis(1);

impl<R: Replica> Appender<R> {
    /// Takes a producer-built batch from the head of the queue and adds it to `round`, unless the batch is
    /// rejected or a duplicate. Returns `Break` if it has to wait.
    pub(super) fn admit_batch(
        &mut self,
        batch: Batch,
        first: FirstSequence,
        expected: Option<Expectation>,
        config: &TopicConfig,
        round: &mut Round<R>,
    ) -> ControlFlow<()> {
        let is_sequenced = batch.producer_id().is_some() && !batch.is_control();
        if is_sequenced && batch.is_transactional() && !self.is_admitted(&batch) {
            self.refuse_head(&PartitionError::NotAdmitted);
            return ControlFlow::Continue(());
        }
        // The end is read first. If another leader commits this very batch meanwhile, it is a duplicate, not a mismatch.
        let condition = expected.map(|expected| (expected, self.partition.watermarks().high_watermark()));
        if is_sequenced {
            match self.check_sequence(&batch, first) {
                Ok(Verdict::New) if !batch.is_transactional() && self.is_producer_in_transaction(&batch) => {
                    self.answer_head(Err(PartitionError::PlainBatchInTransaction));
                    return ControlFlow::Continue(());
                }
                Ok(Verdict::New) => {}
                Ok(Verdict::Duplicate { base_offset, timestamp }) => {
                    self.answer_duplicate(base_offset, timestamp, config);
                    return ControlFlow::Continue(());
                }
                Ok(Verdict::InFlight { number }) => {
                    let reply = self.take_head().reply;
                    self.duplicates.entry(number).or_default().push(reply);
                    return ControlFlow::Continue(());
                }
                Err(error) => {
                    self.answer_head(Err(error));
                    return ControlFlow::Continue(());
                }
            }
        }
        if let Some((expected, end)) = condition
            && let Err(mismatch) = self.check_expectation(&expected, end, round)?
        {
            self.answer_head(Err(mismatch));
            return ControlFlow::Continue(());
        }
        let Some(reservation) = self.reserve_for_head(batch.size_in_bytes())? else {
            return ControlFlow::Continue(());
        };
        let Request { reply, permit, key_hashes, .. } = self.take_head();
        let number = self.take_number();
        if is_sequenced {
            self.in_flight.insert(batch.header(), number);
        }
        let (batch, log_append_time) = self.put_log_time(batch, config);
        round.proposed.push(Proposed {
            number,
            replies: vec![(reply, 0)],
            log_append_time,
            records: record_count(&batch),
            bytes: batch.size_in_bytes() as u64,
            key_hashes,
            is_built: false,
            permits: vec![permit],
        });
        round.proposals.push(Proposal::Batch { batch, reservation });
        ControlFlow::Continue(())
    }

    /// Like [`Appender::admit_batch`], for a coordinator's marker.
    pub(super) fn admit_marker(
        &mut self,
        marker: Marker,
        config: &TopicConfig,
        round: &mut Round<R>,
    ) -> ControlFlow<()> {
        if self.has_restored_transaction(marker.producer) {
            self.refuse_head(&PartitionError::NotAdmitted);
            return ControlFlow::Continue(());
        }
        let verdict = self.partition.applied.transactions.lock().check_marker(marker);
        if verdict == MarkerVerdict::Unverified {
            self.refuse_head(&PartitionError::MarkerUnverified);
            return ControlFlow::Continue(());
        }
        self.propose_marker((verdict == MarkerVerdict::New).then_some(marker), config, round)
    }

    fn check_expectation(
        &self,
        expected: &Expectation,
        end: Offset,
        round: &Round<R>,
    ) -> ControlFlow<(), Result<(), PartitionError>> {
        match expected {
            Expectation::End(expected) => self.check_end(*expected, end, round),
            Expectation::Keys(check) => {
                let in_flight = self.outstanding.iter().map(|(proposed, _)| proposed).chain(&round.proposed);
                let hashes = in_flight.flat_map(|proposed| &proposed.key_hashes);
                ControlFlow::Continue(check.decide(self.in_flight_term, hashes))
            }
        }
    }

    /// Compares an expected offset with the high watermark `end`. Returns `Break` while batches in flight may change the
    /// answer. Without them, the log ends there: a serving leader has applied all earlier terms, a barrier has followed
    /// each failure, and the round is appended in this term or not at all.
    fn check_end(
        &self,
        expected: Offset,
        end: Offset,
        round: &Round<R>,
    ) -> ControlFlow<(), Result<(), PartitionError>> {
        let is_settled = self.outstanding.is_empty() && round.proposed.is_empty();
        if expected >= end && !is_settled && !mutant!(ExpectedOffsetIgnoresInFlight) {
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(if expected == end {
            Ok(())
        } else {
            Err(PartitionError::OffsetMismatch { expected, end })
        })
    }

    fn is_admitted(&self, batch: &Batch) -> bool {
        !self.has_restored_transaction(batch.producer_id())
            && self.partition.applied.transactions.lock().admits(batch.producer_id(), batch.producer_epoch())
    }

    /// An admission counts too, because the transaction's first batch may still be in flight.
    fn is_producer_in_transaction(&self, batch: &Batch) -> bool {
        let (transactions, producer) = (self.partition.applied.transactions.lock(), batch.producer_id());
        transactions.open_of(producer).is_some() || transactions.admits(producer, batch.producer_epoch())
    }

    /// Such a transaction is aborted soon. Until then, a producer that still runs would continue it, or commit it.
    fn has_restored_transaction(&self, producer: ProducerId) -> bool {
        let open = self.partition.applied.transactions.lock().open_of(producer);
        open.is_some_and(|open| self.partition.applied.archive.is_restored(open.first_offset))
    }

    /// Without a marker, the request at the head of the queue succeeds at once.
    pub(super) fn propose_marker(
        &mut self,
        marker: Option<Marker>,
        config: &TopicConfig,
        round: &mut Round<R>,
    ) -> ControlFlow<()> {
        let now = self.partition.clock.latest();
        let Some(marker) = marker else {
            self.answer_duplicate(self.partition.watermarks().high_watermark(), now, config);
            return ControlFlow::Continue(());
        };
        self.admit_batch(Batch::of_marker(marker, now), FirstSequence::Zero, None, config, round)
    }

    /// Combines the records at the head of the queue into a batch, and adds this batch to `round`. Returns
    /// `Break` if the records have to wait.
    pub(super) fn admit_run(&mut self, config: &TopicConfig, round: &mut Round<R>) -> ControlFlow<()> {
        let run = Run::at_head(&self.waiting, plain_bytes_max(config));
        if !run.is_closed && !self.may_build_batch() {
            return ControlFlow::Break(());
        }
        let records_bytes: usize = self.waiting.iter().take(run.requests).map(|request| request.bytes).sum();
        // Consensus trims the reservation to the size of the batch.
        let bytes_max = stored_bytes_max(records_bytes + BatchHeader::LEN, config);
        let Some(reservation) = self.reserve_for_head(bytes_max)? else {
            return ControlFlow::Continue(());
        };
        let requests: Vec<Request> = self.waiting.drain(..run.requests).collect();
        let records = requests.iter().flat_map(|request| match &request.work {
            Work::Records(records) => records.as_slice(),
            Work::Batch(..) | Work::Marker(_) | Work::AbortOrphan(_) => &[],
        });
        let built = build_batch(records, self.partition.clock.latest())
            .map_err(PartitionError::from)
            .and_then(|batch| check_size(batch.size_in_bytes(), config).and_then(|()| encode(batch, config)));
        let batch = match built {
            Ok(batch) => batch,
            Err(error) => {
                for request in requests {
                    respond(request.reply, Err(error.clone()));
                }
                return ControlFlow::Continue(());
            }
        };
        assert!(batch.size_in_bytes() <= bytes_max, "a batch fits its reservation");
        let (batch, log_append_time) = self.put_log_time(batch, config);
        let key_hashes = requests.iter().flat_map(|request| &request.key_hashes).copied().collect();
        let (replies, permits) = share(requests);
        let number = self.take_number();
        self.built_in_flight.push_back(Instant::now());
        round.proposed.push(Proposed {
            number,
            replies,
            log_append_time,
            records: record_count(&batch),
            bytes: batch.size_in_bytes() as u64,
            key_hashes,
            is_built: true,
            permits,
        });
        round.proposals.push(Proposal::Batch { batch, reservation });
        ControlFlow::Continue(())
    }

    /// Individual records are collected while an earlier batch of them waits for the disks, so batches grow with the load.
    /// They do not wait for a batch that is only travelling.
    fn may_build_batch(&mut self) -> bool {
        let (Some(oldest), Some(newest)) = (self.built_in_flight.front(), self.built_in_flight.back()) else {
            return true;
        };
        let (round_trip, now) = (self.partition.replica.round_trip(), Instant::now());
        let due = now.max(*newest + BUILT_INTERVAL_MIN.max(round_trip / BUILT_PER_ROUND_TRIP));
        let is_travelling = due < *oldest + round_trip;
        self.builds_at = (is_travelling && due > now).then_some(due);
        is_travelling && due == now
    }

    /// Checks a batch against its producer's most recent batches.
    fn check_sequence(&self, batch: &Batch, first: FirstSequence) -> Result<Verdict, PartitionError> {
        let producers = self.partition.applied.producers.lock();
        Ok(self.in_flight.check(&producers, batch.header(), first)?)
    }

    /// Reserves log space for the request at the head of the queue. Returns `None` if the request was rejected,
    /// and `Break` if it has to wait for space.
    fn reserve_for_head(&mut self, bytes: usize) -> ControlFlow<(), Option<R::Reservation>> {
        let replica = &self.partition.replica;
        // A marker is tiny, and readers wait for it.
        let has_records =
            self.waiting.front().is_some_and(|head| matches!(head.work, Work::Batch(..) | Work::Records(_)));
        let reserved = match replica.blocking_full_disks().filter(|_| has_records) {
            Some(nodes) => Err(NoRoom::Refused(PartitionError::FollowersFull { nodes })),
            None => replica.reserve(bytes),
        };
        match reserved {
            Ok(reservation) => ControlFlow::Continue(Some(reservation)),
            Err(NoRoom::Busy) => {
                self.waits_for_room = true;
                ControlFlow::Break(())
            }
            Err(NoRoom::Refused(error)) => {
                self.refuse_head(&error);
                ControlFlow::Continue(None)
            }
        }
    }

    /// Responds to a duplicate at the head of the queue with the offset of the original batch.
    fn answer_duplicate(&mut self, base_offset: Offset, timestamp: TimestampMs, config: &TopicConfig) {
        let is_log_time = config.message_timestamp_type == TimestampType::LogAppendTime;
        let appended = Appended {
            base_offset,
            log_append_time: is_log_time.then_some(timestamp),
            log_start: self.partition.watermarks().log_start(),
            is_duplicate: true,
        };
        self.answer_head(Ok(appended));
    }

    /// Rejects the request at the head of the queue and all queued batches from the same producer. These
    /// batches would fail anyway because of the sequence gap, but with a misleading error.
    pub(super) fn refuse_head(&mut self, error: &PartitionError) {
        let producer = self.waiting.front().and_then(producer_of);
        if producer.is_none() {
            self.answer_head(Err(error.clone()));
            return;
        }
        self.partition.queue.drain_into(&mut self.waiting);
        for request in std::mem::take(&mut self.waiting) {
            if producer_of(&request) == producer {
                respond(request.reply, Err(error.clone()));
            } else {
                self.waiting.push_back(request);
            }
        }
    }

    /// Removes the request at the head of the queue and sends `outcome` to its caller.
    fn answer_head(&mut self, outcome: Result<Appended, PartitionError>) {
        respond(self.take_head().reply, outcome);
    }

    /// Removes the request at the head of the queue.
    fn take_head(&mut self) -> Request {
        self.waiting.pop_front().expect("the queue has a head")
    }
}

/// Returns the number of records in a validated batch. A marker is none.
fn record_count(batch: &Batch) -> u64 {
    if batch.is_control() { 0 } else { u64::try_from(batch.record_count()).unwrap_or(0) }
}

/// Returns the idempotent producer of a request, if any.
fn producer_of(request: &Request) -> Option<ProducerId> {
    match &request.work {
        Work::Batch(batch, ..) => Some(batch.producer_id()).filter(|producer| producer.is_some()),
        Work::Records(_) | Work::Marker(_) | Work::AbortOrphan(_) => None,
    }
}

/// Splits combined requests into their reply channels and permits. Pairs each channel with the index of its
/// request's first record in the batch.
fn share(requests: Vec<Request>) -> (Vec<(Reply, i64)>, Vec<OwnedSemaphorePermit>) {
    let mut replies = Vec::with_capacity(requests.len());
    let mut permits = Vec::with_capacity(requests.len());
    let mut first_record = 0;
    for request in requests {
        let Work::Records(records) = request.work else {
            unreachable!("a run consists of records");
        };
        replies.push((request.reply, first_record));
        permits.push(request.permit);
        first_record += i64::try_from(records.len()).expect("a batch's records fit 31 bits");
    }
    (replies, permits)
}
