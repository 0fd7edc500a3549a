//! A producer's streams, one per leader. Streams are opened on demand and reopened after failures, with
//! backoff.
//!
//! Invariant: there is at most one stream per address.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::time::Instant;

use crate::cluster::Cluster;
use crate::error::ClientError;
use crate::producer::partition_queue::CorrelationId;
use crate::producer::produce_stream::{ProduceStream, StreamEvent};
use crate::topic::PartitionKey;
use highwater_types::Backoff;

/// How long to remember the failures of an address after the producer has stopped connecting to it.
const FORGET_AFTER: Duration = Duration::from_secs(60);

/// An event, with the address of its stream.
pub(crate) type FromStream = (Arc<str>, StreamEvent);

/// State of an address whose stream failed.
struct Failing {
    since: Instant,
    /// Whether the stream has been reopened, but has not delivered a response yet.
    is_open: bool,
    retry_at: Instant,
    backoff: Backoff,
}

/// Produce streams of one producer.
pub(crate) struct ProduceStreams {
    cluster: Arc<Cluster>,
    streams: BTreeMap<Arc<str>, ProduceStream>,
    failing: BTreeMap<Arc<str>, Failing>,
    /// Whether there is a stream that has never been polled.
    has_new: bool,
    /// Position of the stream from which the next call of [`Self::poll_events`] receives first.
    first: usize,
}

impl ProduceStreams {
    pub(crate) fn new(cluster: Arc<Cluster>) -> Self {
        Self { cluster, streams: BTreeMap::new(), failing: BTreeMap::new(), has_new: false, first: 0 }
    }

    /// Appends the available events to `out`, but not more than a task may handle before others run. Each stream
    /// that sent [`StreamEvent::Lost`] must be removed before the next call.
    pub(crate) fn poll_events(&mut self, context: &mut Context<'_>, out: &mut Vec<FromStream>) {
        self.has_new = false;
        let mut receive = |(address, stream): (&Arc<str>, &mut ProduceStream)| {
            while let Poll::Ready(event) = stream.poll_event(address, context) {
                let is_last = matches!(event, StreamEvent::Lost(_));
                out.push((Arc::clone(address), event));
                if is_last {
                    break;
                }
            }
        };
        // Begin with another stream each time. Otherwise, a node that always has enough responses for a whole call
        // would keep the task from receiving those of other nodes.
        let first = self.first;
        self.streams.iter_mut().skip(first).for_each(&mut receive);
        self.streams.iter_mut().take(first).for_each(receive);
        self.first = if first + 1 < self.streams.len() { first + 1 } else { 0 };
    }

    /// Returns whether [`Self::poll_events`] must be called because of a new stream.
    pub(crate) fn has_new(&self) -> bool {
        self.has_new
    }

    /// Opens a stream to this address if there is none yet and the retry delay has elapsed.
    ///
    /// # Errors
    /// Returns an error if the address is malformed.
    pub(crate) fn open_if_needed(&mut self, address: &Arc<str>, now: Instant) -> Result<(), ClientError> {
        let is_due = self.failing.get(address).is_none_or(|failing| failing.retry_at <= now);
        if !is_due || self.streams.contains_key(address) {
            return Ok(());
        }
        let server = self.cluster.connections.server(address)?;
        let stream = ProduceStream::new(&server, self.cluster.config.request_timeout);
        self.streams.insert(Arc::clone(address), stream);
        self.has_new = true;
        Ok(())
    }

    /// Resets the backoff for this address, so that the next attempt starts immediately.
    pub(crate) fn retry_now(&mut self, address: &str, now: Instant) {
        if let Some(failing) = self.failing.get_mut(address) {
            failing.retry_at = now;
            failing.backoff.reset();
        }
    }

    /// Returns whether there is a stream to this address, open or not.
    pub(crate) fn contains(&self, address: &str) -> bool {
        self.streams.contains_key(address)
    }

    /// Called when the response to a batch arrives from this address. Removes the batch from the batches in
    /// flight, and returns its partition.
    pub(crate) fn answered(&mut self, address: &str, correlation: CorrelationId) -> Option<PartitionKey> {
        self.streams.get_mut(address)?.answered(correlation)
    }

    /// Returns the stream to this address if it accepts a request now.
    pub(crate) fn ready(&mut self, address: &str) -> Option<&mut ProduceStream> {
        self.streams.get_mut(address).filter(|stream| stream.has_room())
    }

    /// Called when the stream to this address is ready for requests.
    pub(crate) fn on_opened(&mut self, address: &str) {
        if let Some(failing) = self.failing.get_mut(address) {
            failing.is_open = true;
        }
    }

    /// Forgets any earlier failures of this address. Called when a response is received from it.
    pub(crate) fn on_answered(&mut self, address: &str) {
        self.failing.remove(address);
    }

    /// Removes a stream that has ended. Returns false if it was already removed.
    pub(crate) fn remove_lost(&mut self, address: &Arc<str>, now: Instant) -> bool {
        if self.streams.remove(address).is_none() {
            return false;
        }
        self.cluster.connections.mark_failed(address);
        self.failing.retain(|_, failing| now < failing.retry_at + FORGET_AFTER);
        let failing = self.failing.entry(Arc::clone(address)).or_insert_with(|| Failing {
            since: now,
            is_open: false,
            retry_at: now,
            backoff: self.cluster.config.backoff(),
        });
        if std::mem::take(&mut failing.is_open) {
            failing.since = now;
        }
        failing.retry_at = now + failing.backoff.next_wait();
        true
    }

    /// Returns how long this address has been failing, or `None` if it is not failing.
    pub(crate) fn failing_for(&self, address: &str, now: Instant) -> Option<Duration> {
        self.failing.get(address).filter(|failing| !failing.is_open).map(|failing| now - failing.since)
    }

    /// Returns the addresses of streams with an overdue response.
    pub(crate) fn silent(&self, silence_max: Duration, now: Instant) -> Vec<Arc<str>> {
        let is_silent =
            |stream: &ProduceStream| stream.oldest().is_some_and(|oldest| oldest + silence_max <= now);
        self.streams
            .iter()
            .filter(|(_, stream)| is_silent(stream))
            .map(|(address, _)| Arc::clone(address))
            .collect()
    }

    /// Returns the time after `now` by which the streams must be checked again, even if no event occurs.
    pub(crate) fn next_wake(&self, now: Instant, silence_max: Duration) -> Option<Instant> {
        let silent = self.streams.values().filter_map(ProduceStream::oldest).map(|oldest| oldest + silence_max);
        silent.chain(self.failing.values().map(|failing| failing.retry_at)).filter(|wake| *wake > now).min()
    }
}
