//! Decides whether an unacknowledged batch is resent, split into smaller batches, or reported as failed.

use highwater_proto::v1::ErrorDetail;
use highwater_types::ErrorCode;
use tokio::time::Instant;

use super::{CorrelationId, Finished, PartitionQueue, Queued};
use crate::error::ClientError;

impl PartitionQueue {
    /// Handles a broken connection or overdue responses. Batches in flight may or may not have been appended.
    pub(crate) fn on_connection_lost(&mut self, error: &ClientError) {
        for queued in &mut self.batches {
            if queued.in_flight.take().is_some() {
                queued.unknown = true;
                self.last_error = Some(error.clone());
            }
        }
    }

    /// Removes the batches whose delivery timeout has expired.
    pub(crate) fn expire(&mut self, now: Instant) -> Vec<Finished> {
        let mut finished = Vec::new();
        while self.batches.front().is_some_and(|front| front.batch.deadline <= now) {
            let Some(queued) = self.batches.pop_front() else { break };
            let (timeout, unknown) = (queued.batch.timeout(), queued.unknown || queued.in_flight.is_some());
            let error = ClientError::delivery_timeout(timeout, unknown, self.last_error.clone());
            finished.push((queued.batch, Err(error)));
        }
        finished
    }

    /// Handles a rejected batch. Returns the batch and the error if the rejection is final.
    pub(crate) fn on_error(
        &mut self,
        correlation: CorrelationId,
        detail: ErrorDetail,
        now: Instant,
    ) -> Option<Finished> {
        let index = self.position(correlation)?;
        let idempotent = self.batches[index].place.is_some_and(|place| place.identity.id.is_some());
        let code = detail.error_code();
        self.batches[index].in_flight = None;
        self.draining = true;
        let is_follow_up = is_gap(code) && index > 0;
        if self.is_transactional && !detail.retriable && !is_follow_up {
            return Some((self.batches.remove(index)?.batch, Err(detail.into())));
        }
        if idempotent && is_gap(code) {
            return self.on_gap(index, detail, now);
        }
        if !detail.retriable {
            let queued = self.batches.remove(index)?;
            if code == Some(ErrorCode::MessageTooLarge) && !queued.unknown && queued.batch.record_count() > 1 {
                self.send_in_parts(index, queued, idempotent, now);
                return None;
            }
            // The rejection applies only to the latest attempt. An earlier one may have succeeded.
            if queued.unknown {
                return Some((queued.batch, Err(ClientError::OutcomeUnknown(Box::new(detail)))));
            }
            // Renumber the later batches. Otherwise the leader would reject them because of the gap in the sequence.
            if let Some(place) = queued.place.filter(|_| idempotent) {
                self.renumber(place.ordinal);
            }
            return Some((queued.batch, Err(ClientError::from(detail))));
        }
        if code.is_none_or(|code| code == ErrorCode::Timeout) {
            self.batches[index].unknown = true;
        }
        self.retry_later(now, ClientError::from(detail));
        None
    }

    /// Handles a batch that cannot be encoded. Neither this batch nor any later one has been sent. Returns the
    /// batch and the error.
    pub(crate) fn on_unsendable(&mut self, correlation: CorrelationId, error: ClientError) -> Option<Finished> {
        let index = self.position(correlation)?;
        let queued = self.batches.remove(index)?;
        if let Some(place) = queued.place.filter(|place| place.identity.id.is_some()) {
            self.draining = true;
            self.renumber(place.ordinal);
        }
        Some((queued.batch, Err(error)))
    }

    /// Handles a batch that was rejected because earlier batches are missing from the partition, or because the
    /// partition no longer has the producer's state. Returns the batch and the error if a previous attempt may have
    /// appended the batch.
    fn on_gap(&mut self, index: usize, detail: ErrorDetail, now: Instant) -> Option<Finished> {
        // If this is not the oldest batch, an older one caused the error. The response to the older batch
        // determines what to do.
        if index > 0 {
            return None;
        }
        if self.batches[0].unknown {
            let queued = self.batches.pop_front()?;
            return Some((queued.batch, Err(ClientError::OutcomeUnknown(Box::new(detail)))));
        }
        // This batch was never appended, so neither were any later ones.
        self.renumber(0);
        self.retry_later(now, ClientError::from(detail));
        None
    }

    /// Splits a batch that was rejected as too large for the topic. None of its records have been appended. Each part
    /// is at most half the size of the batch. Because the queue does not know the topic's current limit, a part can
    /// still be too large, and is then split again.
    fn send_in_parts(&mut self, index: usize, refused: Queued, idempotent: bool, now: Instant) {
        let bytes_max = refused.batch.records.size_in_bytes() / 2;
        let smaller = self.part_bytes_max.map_or(bytes_max, |(smaller, _)| smaller.min(bytes_max));
        self.part_bytes_max = Some((smaller, now));
        if let Some(place) = refused.place.filter(|_| idempotent) {
            self.renumber(place.ordinal);
        }
        for (place, part) in refused.batch.split(bytes_max).into_iter().enumerate() {
            self.batches.insert(index + place, Queued::new(part));
        }
    }

    fn retry_later(&mut self, now: Instant, error: ClientError) {
        let waits_for_leader = error.waits_for_leader() || error.code() == Some(ErrorCode::Unavailable);
        let backoff = if waits_for_leader { &mut self.leader_backoff } else { &mut self.backoff };
        if self.retry_at.is_none() {
            self.retry_at = Some(now + backoff.next_wait());
        }
        self.last_error = Some(error);
    }
}

/// Returns true if the partition rejected a batch because of its sequence number, producer id or producer
/// epoch.
fn is_gap(code: Option<ErrorCode>) -> bool {
    matches!(
        code,
        Some(ErrorCode::OutOfOrderSequence | ErrorCode::UnknownProducerId | ErrorCode::InvalidProducerEpoch)
    )
}
