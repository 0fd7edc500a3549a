//! Fetches from several partitions, with long polling. If fewer than `min_bytes` are available, the fetch
//! registers one waiter with all requested partitions. The waiter wakes the fetch once the new records in all
//! these partitions add up to the missing bytes.

use std::collections::HashSet;
use std::time::Duration;

use highwater_node_runtime::error::BrokerError;
use highwater_node_runtime::request::{Fetch, FetchOutcome, FetchPartition};
use highwater_partition::{DataWaiter, Fetched, Isolation, PartitionError, ReadFrom};
use highwater_records::split_compacted_batches;
use highwater_types::topic_name::DELAYED_TOPIC;
use highwater_types::{ErrorCode, NodeId, Offset, limits};
use tokio::task::yield_now;
use tokio::time::{Instant, sleep_until};

use super::request_metrics::Operation;
use super::{Partitions, Route};

/// How much longer than `max_wait` a fetch waits for cold records, if it has nothing else to return.
const BUCKET_WAIT: Duration = Duration::from_secs(4);

/// Result of one pass over all partitions in a fetch.
struct Pass {
    outcomes: Vec<FetchOutcome>,
    bytes: usize,
    /// True if a partition failed or a size limit was reached. The fetch must then return immediately.
    is_final: bool,
}

impl Pass {
    fn fail_downloads(&mut self) {
        for outcome in self.outcomes.iter_mut().filter(|outcome| is_downloading(outcome)) {
            outcome.result = Err(BrokerError::new(
                ErrorCode::Unavailable,
                "these records are in the bucket, which is slow; try again",
            ));
        }
    }
}

impl Partitions {
    /// Reads from several partitions. Returns when `min_bytes` are available, a partition fails, or
    /// `max_wait` has elapsed. The result contains one outcome per partition, in request order. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the request as a whole is invalid, or if the node is shutting down.
    pub async fn fetch(&self, request: Fetch) -> Result<Vec<FetchOutcome>, BrokerError> {
        self.fetch_near(request, &[]).await
    }

    /// Like [`Partitions::fetch`], for a client that would rather read from the nodes in `near` (KIP-392).
    ///
    /// # Errors
    /// Returns the same errors as [`Partitions::fetch`].
    pub async fn fetch_near(&self, request: Fetch, near: &[NodeId]) -> Result<Vec<FetchOutcome>, BrokerError> {
        check(&request)?;
        let deadline = Instant::now() + request.max_wait;
        let min_bytes = request.min_bytes.max(1);
        loop {
            let image = self.cluster.image();
            let routes: Vec<_> =
                request.partitions.iter().map(|p| self.route_by(&image, &p.topic, p.partition)).collect();
            drop(image);
            let mut pass = self.read_all(&request, &routes, near).await;
            // Unlike Kafka's clients, other readers take an empty answer for the end of the log.
            let awaits_bucket = request.isolation == Isolation::Filtered
                && pass.bytes == 0
                && pass.outcomes.iter().any(is_downloading);
            let deadline = if awaits_bucket { deadline + BUCKET_WAIT } else { deadline };
            let is_over = Instant::now() >= deadline;
            if awaits_bucket && is_over {
                pass.fail_downloads();
            }
            if pass.is_final || pass.bytes >= min_bytes || is_over {
                return Ok(self.count_outcomes(&request, &routes, pass.outcomes));
            }
            let waiter = DataWaiter::new(min_bytes - pass.bytes);
            let read_up_to = pass.outcomes.iter().map(|outcome| outcome.result.as_ref());
            let registrations: Vec<_> = routes
                .iter()
                .zip(read_up_to)
                .filter_map(|(route, read)| Some((route.as_ref().ok()?, read.ok()?)))
                .map(|(route, read)| {
                    route.partition.register_on(
                        self.source_for(route, near),
                        request.isolation,
                        &waiter,
                        read.next_offset,
                    )
                })
                .collect();
            drop(pass);
            let is_gone = |route: &Route| self.check_route(route).is_err();
            if routes.iter().flatten().any(is_gone) {
                continue;
            }
            let woken = tokio::select! {
                () = waiter.wait() => true,
                () = sleep_until(deadline) => false,
                () = self.stopping.cancelled() => return Err(BrokerError::stopping()),
            };
            drop(registrations);
            if woken && routes.len() > 1 {
                // Other partitions of the same produce request are probably about to commit.
                yield_now().await;
            }
        }
    }

    /// Adds the outcomes to the metrics.
    fn count_outcomes(
        &self,
        request: &Fetch,
        routes: &[Result<Route, BrokerError>],
        outcomes: Vec<FetchOutcome>,
    ) -> Vec<FetchOutcome> {
        for ((wanted, route), outcome) in request.partitions.iter().zip(routes).zip(&outcomes) {
            match (route, &outcome.result) {
                (Ok(route), Ok(fetched)) => count_read(route, wanted.offset, fetched),
                (_, Err(error)) => self.counters.failed(Operation::Fetch, error),
                (Err(_), Ok(_)) => {}
            }
        }
        outcomes
    }

    /// Holds memory only while it reads, so a long poll waits without any. The caller counts what it keeps.
    async fn read_all(&self, request: &Fetch, routes: &[Result<Route, BrokerError>], near: &[NodeId]) -> Pass {
        let asked = request.partitions.iter().fold(0, |sum: usize, p| sum.saturating_add(p.max_bytes));
        let asked = asked.min(request.max_bytes);
        let memory = self.outbound.admit(asked).await;
        let mut max_bytes = if memory.bytes() < asked { memory.bytes() } else { request.max_bytes };
        let mut pass = Pass { outcomes: Vec::with_capacity(routes.len()), bytes: 0, is_final: false };
        for (wanted, route) in request.partitions.iter().zip(routes) {
            let outcome = match route {
                Ok(route) => {
                    let follower =
                        self.nearby_follower(route, near).filter(|_| !route.partition.is_cold(wanted.offset));
                    // The leader checks the offset before it sends the client on, because only it can tell one that is out of range.
                    let (left, is_first) = if follower.is_some() {
                        (0, false)
                    } else {
                        (max_bytes.saturating_sub(pass.bytes), pass.bytes == 0)
                    };
                    let result = self
                        .read_one(
                            wanted,
                            route,
                            self.source_for(route, near),
                            request.isolation,
                            left,
                            is_first,
                        )
                        .await;
                    let preferred_replica = follower.filter(|_| result.is_ok());
                    pass.is_final |= preferred_replica.is_some();
                    FetchOutcome { topic_id: Some(route.topic.id), result, preferred_replica }
                }
                Err(error) => {
                    FetchOutcome { topic_id: None, result: Err(error.clone()), preferred_replica: None }
                }
            };
            match &outcome.result {
                Ok(fetched) => {
                    pass.bytes += fetched.size_bytes();
                    // More records exist than fit within the size limits, so there is no need to wait.
                    let end = request.isolation.end(fetched.last_stable_offset, fetched.high_watermark);
                    let has_more = fetched.next_offset < end && !fetched.is_downloading;
                    pass.is_final |= has_more;
                    // A batch did not fit into the response. Each further partition would read and verify one in vain.
                    if has_more
                        && fetched.batches.is_empty()
                        && pass.bytes > max_bytes / 2
                        && wanted.max_bytes > max_bytes.saturating_sub(pass.bytes)
                    {
                        max_bytes = 0;
                    }
                    // The reader may be waiting to learn that it has reached the end.
                    pass.is_final |= request.isolation == Isolation::Filtered
                        && fetched.batches.is_empty()
                        && fetched.next_offset > wanted.offset;
                }
                Err(_) => pass.is_final = true,
            }
            pass.outcomes.push(outcome);
        }
        pass
    }

    /// Reads one partition. An oversized batch is returned only if it is the first batch of the entire fetch.
    /// Otherwise, the partition's result contains no batches.
    async fn read_one(
        &self,
        wanted: &FetchPartition,
        route: &Route,
        source: ReadFrom,
        isolation: Isolation,
        bytes_left: usize,
        is_first: bool,
    ) -> Result<Fetched, BrokerError> {
        self.check_leader_epoch(route, wanted.leader_epoch)?;
        let max_bytes = wanted.max_bytes.min(bytes_left);
        let began = Instant::now();
        let limit = (is_first || max_bytes > 0).then_some(max_bytes);
        let kept = |version| self.batch_cache.find_stored(version, wanted.offset);
        let mut read = route.partition.fetch_or_reuse(source, isolation, wanted.offset, limit, kept).await;
        if let Err(PartitionError::Lost { next, .. }) = read
            && isolation == Isolation::Filtered
            && self.is_owned_by_queues(route)
        {
            // Their consumers cannot choose an offset, so an error would hold up all later messages. They do pass gaps.
            self.replicas.damage().note_skipped(route.partition.id(), &route.topic.name, wanted.offset..next);
            read = Box::pin(route.partition.fetch_from(source, isolation, next, None)).await;
        }
        let mut fetched = read.map_err(|error| {
            if matches!(error, PartitionError::Damaged { .. }) {
                self.replicas.damage().notify_found();
            }
            self.explain(&error, route)
        })?;
        if !fetched.batches.is_empty() {
            self.counters.read_us.record_time(began.elapsed());
        }
        if fetched.size_bytes() > max_bytes && !is_first {
            fetched.batches.clear();
            fetched.aborted.clear();
            fetched.next_offset = wanted.offset;
        }
        Ok(fetched)
    }

    /// Returns whether the topic exists only to pass messages to the consumers of queues, other than streams.
    fn is_owned_by_queues(&self, route: &Route) -> bool {
        let image = self.cluster.image();
        route.topic.name.as_str() == DELAYED_TOPIC
            || image
                .hosts()
                .queue_of_topic(route.topic.id)
                .is_some_and(|queue| queue.owns_topic && !queue.is_stream())
    }
}

/// Adds fetched records to the topic's traffic counters. `offset` is the requested offset.
pub(super) fn count_read(route: &Route, offset: Offset, fetched: &Fetched) {
    if !fetched.batches.is_empty() && !fetched.is_continued {
        let mut records = u64::try_from(fetched.next_offset.0 - offset.0).unwrap_or(0);
        if fetched.has_gaps {
            let batches = fetched.batches.iter().cloned().flat_map(split_compacted_batches).flatten();
            records = records.min(batches.map(|batch| u64::from(batch.record_count().unsigned_abs())).sum());
        }
        route.partition.traffic().read(records, fetched.size_bytes() as u64);
    }
}

fn is_downloading(outcome: &FetchOutcome) -> bool {
    outcome.result.as_ref().is_ok_and(|fetched| fetched.is_downloading)
}

fn check(request: &Fetch) -> Result<(), BrokerError> {
    let count = request.partitions.len();
    let max = limits::PARTITIONS_PER_REQUEST_MAX;
    if count == 0 || count > max {
        let message = format!("a fetch reads 1 to {max} partitions, not {count}");
        return Err(BrokerError::invalid_request(message));
    }
    let mut seen = HashSet::with_capacity(count);
    for partition in &request.partitions {
        if !seen.insert((partition.topic.name.as_str(), partition.partition)) {
            let message = "the fetch names a partition twice";
            return Err(BrokerError::invalid_request(message)
                .with_topic(&partition.topic.name)
                .with_partition(partition.partition));
        }
    }
    Ok(())
}
