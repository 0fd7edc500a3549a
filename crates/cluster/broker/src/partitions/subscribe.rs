//! Subscriptions: continuous reads from several partitions of one topic, each with its own position.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;

use highwater_node_runtime::cluster::find_topic;
use highwater_node_runtime::error::BrokerError;
use highwater_node_runtime::request::TopicRef;
use highwater_partition::{DataWaiter, Fetched, Isolation, OffsetQuery, ReadFrom, WaitRegistration};
use highwater_types::{Offset, PartitionIndex, TimestampMs, TopicId, limits};
use tokio::time::Instant;

use super::fetch::count_read;
use super::request_metrics::Operation;
use super::{Partitions, Route};

/// A request to subscribe to a topic.
#[derive(Debug, Clone)]
pub struct Subscribe {
    /// Topic to read.
    pub topic: TopicRef,
    /// Partitions to read, with their start positions. If empty, the subscription reads all current
    /// partitions, starting at `default`.
    pub partitions: Vec<(PartitionIndex, StartAt)>,
    /// Start position of every partition if `partitions` is empty.
    pub default: StartAt,
}

/// Start position in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StartAt {
    /// The log start offset.
    Earliest,
    /// The last stable offset.
    Latest,
    /// A specific offset.
    Offset(Offset),
    /// First record with a timestamp at or after this time, or the last stable offset if there is none.
    Time(TimestampMs),
}

/// A partition and the result of opening it: its start position (a [`Fetched`] without records) or an error.
type Start = (PartitionIndex, Result<Fetched, BrokerError>);

/// Result of one read: the partition, the start offset of the read, and the records or an error.
pub type SubscriptionRead = (PartitionIndex, Offset, Result<Fetched, BrokerError>);

/// Reads several partitions and tracks the position in each of them.
pub struct Subscription {
    partitions: Arc<Partitions>,
    topic: TopicId,
    starts: VecDeque<Start>,
    readers: Vec<Reader>,
    /// Index of the reader to try first in the next call. Readers take turns, so that no partition starves.
    turn: usize,
    /// Set while waiting for records. If [`Subscription::next`] is cancelled, the next call resumes this wait.
    waiting: Option<(Arc<DataWaiter>, Vec<WaitRegistration>)>,
}

struct Reader {
    route: Route,
    position: Offset,
}

impl Partitions {
    /// Starts a subscription and resolves the start offset of each partition. [`Subscription::next_start`]
    /// returns the errors that affect a single partition.
    ///
    /// # Errors
    /// Returns an error if the topic does not exist, if the request lists a partition twice, or if it lists too
    /// many partitions.
    pub async fn subscribe(self: &Arc<Self>, request: Subscribe) -> Result<Subscription, BrokerError> {
        let image = self.cluster.image();
        let topic = find_topic(&image, &request.topic)?;
        let wanted = if request.partitions.is_empty() {
            (0..topic.partition_count()).map(|n| (PartitionIndex(n), request.default)).collect()
        } else {
            request.partitions
        };
        check(&wanted)?;
        let mut starts = VecDeque::with_capacity(wanted.len());
        let mut readers = Vec::with_capacity(wanted.len());
        for (index, at) in wanted {
            let started = match self.route_within(&image, topic, index) {
                Ok(route) => self.start_reading(&route, at).await.map(|start| (route, start)),
                Err(error) => Err(error),
            };
            let start = started.map(|(route, start)| {
                readers.push(Reader { route, position: start.next_offset });
                start
            });
            starts.push_back((index, start));
        }
        Ok(Subscription {
            partitions: Arc::clone(self),
            topic: topic.id,
            starts,
            readers,
            turn: 0,
            waiting: None,
        })
    }

    /// Resolves the start offset of one partition.
    async fn start_reading(&self, route: &Route, at: StartAt) -> Result<Fetched, BrokerError> {
        let query = match at {
            StartAt::Earliest => OffsetQuery::Earliest,
            StartAt::Latest => OffsetQuery::LastStable,
            StartAt::Time(time) => OffsetQuery::AtTime(time),
            StartAt::Offset(offset) => return self.start_at(route, offset).await,
        };
        let offset = match self.find_offset(route, query).await?.offset {
            Some(offset) => offset,
            None => {
                // The records behind an open transaction are older than the requested time too.
                let latest = self.find_offset(route, OffsetQuery::Latest).await?;
                latest.offset.unwrap_or(Offset::ZERO)
            }
        };
        self.start_at(route, offset).await
    }

    /// Checks that the partition can be read from the given offset.
    async fn start_at(&self, route: &Route, offset: Offset) -> Result<Fetched, BrokerError> {
        let read = route.partition.fetch(offset, 0).await;
        let mut start = read.map_err(|error| self.explain(&error, route))?;
        start.batches.clear();
        start.next_offset = offset;
        Ok(start)
    }
}

impl Subscription {
    /// Returns the topic id.
    pub fn topic_id(&self) -> TopicId {
        self.topic
    }

    /// Returns the start position of the next partition (as a [`Fetched`] without records), or the reason why
    /// it cannot be read. Returns each partition once, then `None`.
    pub fn next_start(&mut self) -> Option<Start> {
        self.starts.pop_front()
    }

    /// Waits until a partition has records, and reads up to `max_bytes` from it, but at least one batch.
    /// Returns `None` if the subscription has no partitions left. Cancel-safe.
    ///
    /// After a successful read, the caller must call [`Subscription::advance`] to move past the returned
    /// records. After an error, it must call [`Subscription::end`] to remove the partition.
    pub async fn next(&mut self, max_bytes: usize) -> Option<SubscriptionRead> {
        loop {
            if self.readers.is_empty() {
                return None;
            }
            if let Some((waiter, _)) = &self.waiting {
                waiter.wait().await;
                self.waiting = None;
            }
            let memory = self.partitions.outbound.admit(max_bytes).await;
            for step in 0..self.readers.len() {
                let turn = (self.turn + step) % self.readers.len();
                let Reader { route, position } = &self.readers[turn];
                let began = Instant::now();
                let (cache, limit) = (&self.partitions.batch_cache, Some(memory.bytes()));
                let kept = |version| cache.find_stored(version, *position);
                let read = route.partition.fetch_or_reuse(
                    ReadFrom::Leader,
                    Isolation::Filtered,
                    *position,
                    limit,
                    kept,
                );
                let result = match read.await {
                    Ok(fetched) if fetched.next_offset == *position => continue,
                    Ok(fetched) => {
                        self.partitions.counters.read_us.record_time(began.elapsed());
                        count_read(route, *position, &fetched);
                        Ok(fetched)
                    }
                    Err(error) => {
                        let error = self.partitions.explain(&error, route);
                        self.partitions.counters.failed(Operation::Fetch, &error);
                        Err(error)
                    }
                };
                let read = (route.index, *position, result);
                self.turn = turn + 1;
                return Some(read);
            }
            let waiter = DataWaiter::new(1);
            let register = |reader: &Reader| reader.route.partition.register(&waiter, reader.position);
            let registrations = self.readers.iter().map(register).collect();
            let gone = self.readers.iter().find_map(|reader| {
                let error = self.partitions.check_route(&reader.route).err()?;
                Some((reader.route.index, reader.position, Err(error)))
            });
            if gone.is_some() {
                return gone;
            }
            self.waiting = Some((waiter, registrations));
        }
    }

    /// Sets the next offset to read in a partition.
    pub fn advance(&mut self, partition: PartitionIndex, next_offset: Offset) {
        if let Some(reader) = self.readers.iter_mut().find(|r| r.route.index == partition) {
            reader.position = next_offset;
        }
    }

    /// Removes a partition from the subscription.
    pub fn end(&mut self, partition: PartitionIndex) {
        self.readers.retain(|reader| reader.route.index != partition);
        self.waiting = None;
    }
}

fn check(wanted: &[(PartitionIndex, StartAt)]) -> Result<(), BrokerError> {
    let max = limits::PARTITIONS_PER_REQUEST_MAX;
    if wanted.len() > max {
        let count = wanted.len();
        let message = format!("a subscription reads at most {max} partitions, not {count}");
        return Err(BrokerError::invalid_request(message));
    }
    let mut seen = HashSet::with_capacity(wanted.len());
    match wanted.iter().find(|(partition, _)| !seen.insert(*partition)) {
        Some((twice, _)) => {
            let error = BrokerError::invalid_request("the subscription names a partition twice");
            Err(error.with_partition(*twice))
        }
        None => Ok(()),
    }
}
