//! A produce stream's queues, one per partition. They keep requests and responses in order. This module
//! performs no I/O: it returns futures, and the stream's task runs them.
//!
//! A queue submits its requests in order, without waiting for the results of earlier ones. A response is sent
//! only after all earlier responses from the same queue. A queue is removed when it is empty.
//!
//! A queue sends its requests to the partition's leader, which is either this node or another one. After a
//! leader change, the queue waits for the results of all earlier requests before it sends the next one.
//! Otherwise, a request could overtake an earlier one.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use futures_util::stream::FuturesUnordered;
use highwater_broker::{Broker, BrokerError, BytesPermit, LeaderHint, PendingProduce, Submission};
use highwater_proto::v1;
use highwater_types::limits;
use tokio::time::Instant;

use super::EventFuture;
use crate::calls::produce;
use crate::convert;
use crate::convert::broker_error::detail;
use crate::forward::{Outcome, ProduceUpstreams};

/// Topic name and partition number, as sent by the client. Clones share the name.
pub(crate) type Key = (Arc<str>, u32);

/// A produce request in its queue.
pub(crate) struct QueuedProduce {
    key: Key,
    correlation_id: u64,
    bytes: usize,
    deadline: Instant,
    work: Result<v1::ProduceRequest, BrokerError>,
    permit: Option<Arc<BytesPermit>>,
}

impl QueuedProduce {
    pub(crate) fn new(
        key: Key,
        correlation_id: u64,
        bytes: usize,
        deadline: Instant,
        request: v1::ProduceRequest,
    ) -> Self {
        Self { key, correlation_id, bytes, deadline, work: Ok(request), permit: None }
    }

    pub(crate) fn key(&self) -> &Key {
        &self.key
    }

    pub(crate) fn with_permit(self, permit: BytesPermit) -> Self {
        Self { permit: Some(Arc::new(permit)), ..self }
    }

    /// Returns a request that fails with `error` when its turn comes. Frees the data of the original request.
    pub(crate) fn failed(self, error: BrokerError) -> Self {
        Self { bytes: 0, work: Err(error), permit: None, ..self }
    }
}

/// Progress of a request.
pub(crate) enum Event {
    /// The partition has accepted the request and will append it in order.
    Submitted { key: Key, sequence: u64, pending: PendingProduce },
    /// The request has a result.
    Finished { key: Key, sequence: u64, outcome: Outcome },
}

impl Event {
    pub(crate) fn key(&self) -> &Key {
        match self {
            Self::Submitted { key, .. } | Self::Finished { key, .. } => key,
        }
    }
}

/// A response that is ready to be sent.
pub(crate) struct Answer {
    pub(crate) correlation_id: u64,
    pub(crate) result: Outcome,
}

/// The queues that belong to one stream.
#[derive(Default)]
pub(crate) struct PartitionQueues {
    /// A `BTreeMap`, so that simulations with the same seed drop the queues in the same order.
    queues: BTreeMap<Key, PartitionQueue>,
    bytes: usize,
    requests: usize,
}

#[derive(Default)]
struct PartitionQueue {
    /// The requests that have not been submitted yet.
    waiting: VecDeque<QueuedProduce>,
    /// Submitted requests whose responses have not been sent yet, in order. The first one has the sequence
    /// number `first_sequence`.
    unanswered: VecDeque<Unanswered>,
    first_sequence: u64,
    submitting: bool,
    /// Leader to which the most recent request was sent, or `None` if it was this node.
    leader: Option<LeaderHint>,
    stalled: bool,
    bytes: usize,
}

struct Unanswered {
    correlation_id: u64,
    bytes: usize,
    outcome: Option<Outcome>,
    _permit: Option<Arc<BytesPermit>>,
}

impl PartitionQueue {
    fn len(&self) -> usize {
        self.waiting.len() + self.unanswered.len()
    }

    /// Returns true if the next request must wait for earlier requests that went to a different leader and are
    /// still in flight. `leader` is the leader for the next request.
    fn is_held_for(&self, leader: Option<&LeaderHint>) -> bool {
        self.leader.as_ref() != leader && self.unanswered.iter().any(|unanswered| unanswered.outcome.is_none())
    }

    /// Stores the result of a submitted request.
    fn finish(&mut self, sequence: u64, outcome: Outcome) {
        self.stalled = false;
        let place = usize::try_from(sequence - self.first_sequence).unwrap_or(usize::MAX);
        // Only the newest of the unanswered requests can still be waiting for the partition to accept it.
        if place + 1 == self.unanswered.len() {
            self.submitting = false;
        }
        if let Some(unanswered) = self.unanswered.get_mut(place) {
            unanswered.outcome = Some(outcome);
        }
    }
}

impl PartitionQueues {
    pub(crate) fn is_empty(&self) -> bool {
        self.queues.is_empty()
    }

    /// Returns whether the stream has room for another request.
    pub(crate) fn has_room(&self) -> bool {
        self.bytes < limits::PRODUCE_STREAM_BYTES_MAX && self.requests < limits::PRODUCE_STREAM_REQUESTS_MAX
    }

    /// Returns whether the request's queue has room for it. An empty queue accepts any request.
    pub(crate) fn queue_has_room(&self, queued: &QueuedProduce) -> bool {
        self.queues.get(&queued.key).is_none_or(|queue| {
            queued.work.is_err()
                || (queue.bytes + queued.bytes <= limits::PRODUCE_LANE_BYTES_MAX
                    && queue.len() < limits::PRODUCE_LANE_REQUESTS_MAX)
        })
    }

    /// Returns whether the request's queue was marked by [`Self::mark_stalled`] and has made no progress since.
    pub(crate) fn is_stalled(&self, queued: &QueuedProduce) -> bool {
        self.queues.get(&queued.key).is_some_and(|queue| queue.stalled)
    }

    pub(crate) fn mark_stalled(&mut self, queued: &QueuedProduce) {
        if let Some(queue) = self.queues.get_mut(&queued.key) {
            queue.stalled = true;
        }
    }

    /// Adds a request to the end of its queue.
    pub(crate) fn push(&mut self, queued: QueuedProduce) {
        self.bytes += queued.bytes;
        self.requests += 1;
        let queue = self.queues.entry(queued.key.clone()).or_default();
        queue.bytes += queued.bytes;
        queue.waiting.push_back(queued);
    }

    /// Submits the next requests from a queue. If this node is the leader, the partition must accept each
    /// request before the next one is submitted. It usually does so at once. Requests to another leader are
    /// pipelined.
    pub(crate) fn start_next(
        &mut self,
        key: &Key,
        broker: &Arc<Broker>,
        upstreams: &mut ProduceUpstreams,
        events: &mut FuturesUnordered<EventFuture>,
    ) {
        let Some(queue) = self.queues.get_mut(key) else { return };
        while !queue.submitting
            && let Some(queued) = queue.waiting.front()
        {
            let location = queued.work.as_ref().ok().map(|request| upstreams.locate(broker, request));
            if location.as_ref().is_some_and(|location| queue.is_held_for(location.leader_elsewhere.as_ref())) {
                return;
            }
            let Some(queued) = queue.waiting.pop_front() else { return };
            let sequence = queue.first_sequence + queue.unanswered.len() as u64;
            let (outcome, request) = match queued.work {
                Ok(request) => (None, location.map(|location| (request, location))),
                Err(error) => (Some(Err(detail(error))), None),
            };
            queue.unanswered.push_back(Unanswered {
                correlation_id: queued.correlation_id,
                bytes: queued.bytes,
                outcome,
                _permit: queued.permit.clone(),
            });
            let (Some((request, mut location)), key) = (request, queued.key) else { continue };
            queue.leader = location.leader_elsewhere.take();
            if let Some(leader) = &queue.leader {
                let outcome = upstreams.send(leader, request, queued.deadline, queued.permit);
                events.push(Box::pin(async move { Event::Finished { key, sequence, outcome: outcome.await } }));
                continue;
            }
            let submission = produce::parse_data(request)
                .and_then(|data| broker.partitions().submit(location, data, queued.permit, queued.deadline));
            match submission {
                Ok(Submission::Queued(pending)) => events.push(outcome_of(key, sequence, pending)),
                Ok(Submission::Waiting(submitted)) => {
                    queue.submitting = true;
                    events.push(Box::pin(async move {
                        match submitted.await {
                            Ok(pending) => Event::Submitted { key, sequence, pending },
                            Err(error) => Event::Finished { key, sequence, outcome: Err(detail(error)) },
                        }
                    }));
                }
                Err(error) => queue.finish(sequence, Err(detail(error))),
            }
        }
    }

    /// Applies an event to its request. If the partition has accepted the request, adds a future to `events`
    /// that resolves to the result.
    pub(crate) fn record(&mut self, event: Event, events: &mut FuturesUnordered<EventFuture>) {
        match event {
            Event::Submitted { key, sequence, pending } => {
                if let Some(queue) = self.queues.get_mut(&key) {
                    queue.submitting = false;
                }
                events.push(outcome_of(key, sequence, pending));
            }
            Event::Finished { key, sequence, outcome } => {
                if let Some(queue) = self.queues.get_mut(&key) {
                    queue.finish(sequence, outcome);
                }
            }
        }
    }

    /// Removes and returns a queue's next response if it is ready. Removes the queue after its last response.
    pub(crate) fn next_answer(&mut self, key: &Key) -> Option<Answer> {
        let queue = self.queues.get_mut(key)?;
        let unanswered = match queue.unanswered.front() {
            Some(first) if first.outcome.is_some() => queue.unanswered.pop_front()?,
            _ => return None,
        };
        queue.first_sequence += 1;
        queue.bytes -= unanswered.bytes;
        self.bytes -= unanswered.bytes;
        self.requests -= 1;
        if queue.len() == 0 {
            self.queues.remove(key);
        }
        let result = unanswered.outcome?;
        Some(Answer { correlation_id: unanswered.correlation_id, result })
    }
}

/// Returns a future that resolves to the result of an accepted request.
fn outcome_of(key: Key, sequence: u64, pending: PendingProduce) -> EventFuture {
    Box::pin(async move {
        let outcome = pending.await.map(|produced| convert::produced(&produced)).map_err(detail);
        Event::Finished { key, sequence, outcome }
    })
}
